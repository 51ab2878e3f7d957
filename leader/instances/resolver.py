"""DNS lookups that cannot delay other Redis servers.

Each host name is resolved on its own thread, one lookup at a time: the event loop's executor is a shared
pool, where hung lookups block all others. The last successful result is cached.
"""

import asyncio
import socket
import threading

from leader.threads import start_deaf

Address = str

_NUMERIC = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV


class Resolver:
    """A DNS resolver for one host that falls back to the last successful result."""

    def __init__(self, host: str, port: int) -> None:
        self._host = host
        self._port = port
        self._last_good: tuple[Address, ...] = _numeric(host, port)
        self._is_numeric = bool(self._last_good)
        self._lookup: asyncio.Future[tuple[Address, ...]] | None = None

    async def resolve(self, patience_s: float) -> tuple[Address, ...]:
        """Look up the host's addresses, or return the cached ones on failure or after `timeout_s`.

        With nothing cached it waits indefinitely, so the caller must set a deadline.

        Raises:
            OSError: the lookup failed and nothing is cached.
        """
        if self._is_numeric:
            return self._last_good
        lookup = self._look_up()
        try:
            async with asyncio.timeout(patience_s if self._last_good else None):
                self._last_good = await asyncio.shield(lookup)
        except OSError:  # includes TimeoutError
            if not self._last_good:
                raise
        return self._last_good

    def prefer(self, address: Address) -> None:
        """Move an address that worked to the front of the cache."""
        others = tuple(other for other in self._last_good if other != address)
        self._last_good = (address, *others)

    def _look_up(self) -> "asyncio.Future[tuple[Address, ...]]":
        if self._lookup is None or self._lookup.done():
            loop = asyncio.get_running_loop()
            self._lookup = loop.create_future()
            # A daemon thread, so that a hung lookup does not block exit.
            asking = threading.Thread(
                target=self._ask, args=(loop, self._lookup), name=f"resolve {self._host}", daemon=True
            )
            try:
                start_deaf(asking)
            except OSError as error:
                _settle(self._lookup, error)
        return self._lookup

    def _ask(self, loop: asyncio.AbstractEventLoop, lookup: "asyncio.Future[tuple[Address, ...]]") -> None:
        answer: tuple[Address, ...] | OSError
        try:
            answer = _addresses(self._host, self._port)
        except (OSError, UnicodeError) as error:
            answer = error if isinstance(error, OSError) else socket.gaierror(socket.EAI_NONAME, str(error))
        try:
            loop.call_soon_threadsafe(_settle, lookup, answer)
        except RuntimeError:
            return  # the event loop is closed


def _settle(lookup: "asyncio.Future[tuple[Address, ...]]", answer: tuple[Address, ...] | OSError) -> None:
    if lookup.cancelled():
        return
    if isinstance(answer, OSError):
        lookup.set_exception(answer)
        lookup.exception()  # mark it as retrieved: the caller may have timed out
    else:
        lookup.set_result(answer)


def _numeric(host: str, port: int) -> tuple[Address, ...]:
    try:
        return _addresses(host, port, flags=_NUMERIC)
    except (OSError, UnicodeError):
        return ()


def _addresses(host: str, port: int, *, flags: int = 0) -> tuple[Address, ...]:
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=flags)
    return tuple(dict.fromkeys(str(entry[4][0]) for entry in found))
