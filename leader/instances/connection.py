"""One connection to one instance, which waits for nothing that its caller does not bound.

Callers bound every use from outside with `asyncio.timeout` and then `abort`: what is late is never read as
the answer to something else. The loop hears at once that a server has closed an idle connection, so nobody
asks there: a call that was sent may have been carried out, and is never sent again.

Each instance looks up its name on a thread of its own, at most one at a time: the loop's executor is a shared
pool, where one dead resolver delays every other lookup. The last good answer is kept.
"""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Callable
from mmap import mmap
from typing import Any

from hiredis import pack_command

from leader.instances.endpoint import Endpoint
from leader.instances.problems import UnusableFile
from leader.instances.resp import (
    LARGEST_REPLY,
    NOT_ENOUGH,
    BoundedReader,
    ErrorReply,
    LinkError,
    LostError,
    ProtocolError,
)
from leader.threads import start_deaf

Address = str

_NUMERIC = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV


class Resolver:
    """The addresses of one host; `resolve` within what the caller allows, or as they last were."""

    def __init__(self, host: str, port: int) -> None:
        self._host = host
        self._port = port
        self._last_good: tuple[Address, ...] = _numeric(host, port)
        self._is_numeric = bool(self._last_good)
        self._lookup: asyncio.Future[tuple[Address, ...]] | None = None

    async def resolve(self, patience_s: float) -> tuple[Address, ...]:
        """The host's addresses: as looked up within `patience_s`, else the last good ones.

        Without any it goes on waiting; the caller bounds that.

        Raises:
            OSError: the name has no address, and never had one.
        """
        if self._is_numeric:
            return self._last_good
        lookup = self._look_up()
        try:
            async with asyncio.timeout(patience_s if self._last_good else None):
                self._last_good = await asyncio.shield(lookup)
        except OSError:  # a TimeoutError is one
            if not self._last_good:
                raise
        return self._last_good

    def prefer(self, address: Address) -> None:
        """Put the address that worked first."""
        others = tuple(other for other in self._last_good if other != address)
        self._last_good = (address, *others)

    def _look_up(self) -> "asyncio.Future[tuple[Address, ...]]":
        if self._lookup is None or self._lookup.done():
            loop = asyncio.get_running_loop()
            self._lookup = loop.create_future()
            # a daemon, so that one that hangs does not keep the process from ending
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
            return  # the loop is closed: nobody asks any more


def _settle(lookup: "asyncio.Future[tuple[Address, ...]]", answer: tuple[Address, ...] | OSError) -> None:
    if lookup.cancelled():
        return
    if isinstance(answer, OSError):
        lookup.set_exception(answer)
        lookup.exception()  # it may be that nobody waits any more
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


ROOM = 262_144
"""Bytes that are taken in at once, at most; memory is used only as far as they came."""


class Hearer(asyncio.BufferedProtocol):
    """Hears what arrives by way of room that it keeps: a new piece of memory for each answer costs more."""

    def __init__(self) -> None:
        self._room = memoryview(mmap(-1, ROOM))

    def get_buffer(self, _sizehint: int) -> memoryview:
        """Where the loop puts what arrives."""
        return self._room

    def buffer_updated(self, nbytes: int) -> None:
        """Take it from there."""
        self.data_received(bytes(self._room[:nbytes]))

    def data_received(self, data: bytes) -> None:
        """Take in what has arrived."""
        raise NotImplementedError


class Link(Hearer):
    """A connection that can be opened once; `phase` says what it is waiting for."""

    def __init__(self, endpoint: Endpoint, resolver: Resolver, patience_s: float) -> None:
        """`patience_s` is what resolving or one of several addresses may take, before the next is tried."""
        super().__init__()
        self._endpoint = endpoint
        self._resolver = resolver
        self._patience_s = patience_s
        self.phase = "connecting"
        self._transport: asyncio.Transport | None = None
        self._reader = BoundedReader(LARGEST_REPLY)
        self._is_idle = False
        """Whether all that was asked is answered."""
        self._arrival: asyncio.Future[None] | None = None
        """Done when more has arrived, or nothing more will."""
        self._end: LinkError | None = None

    async def open(self) -> None:
        """Connect, authenticate, select the database.

        Raises:
            LinkError: the server's own error, or what kept it from being reached.
        """
        try:
            await self._connect()
        except (OSError, UnusableFile) as error:  # a TimeoutError is one
            raise LostError(str(error)) from error
        self.phase = "answering"
        user, password = self._endpoint.credentials.username, self._endpoint.credentials.newest_password()
        if user or password:
            await self.ask("AUTH", *([user] if user else []), password)
        if self._endpoint.address.db:
            await self.ask("SELECT", str(self._endpoint.address.db))

    @property
    def is_sound(self) -> bool:
        """Whether the server holds it open, and has said nothing unasked."""
        return self._transport is not None and self._end is None

    async def ask(self, *command: str) -> Any:  # noqa: ANN401  a reply is whatever the server says
        """The reply to one command.

        Raises:
            LinkError: the server's own error, or the connection's.
        """
        return (await self.ask_together(command))[0]

    async def ask_together(self, *commands: tuple[str, ...]) -> list[Any]:
        """The replies to several commands that travel together.

        Raises:
            LinkError: the first of the server's own errors, or the connection's.
        """
        return without_error(await self.exchange(*commands))

    async def exchange(self, *commands: tuple[str, ...]) -> list[Any]:
        """The same, where a server's error is a reply as any other, unless it is its last word.

        Raises:
            LinkError: the connection's error.
        """
        self._is_idle = False
        if self._transport is not None and self._end is None:
            self._transport.write(b"".join(map(_packed, commands)))
        replies: list[Any] = []
        while len(replies) < len(commands):
            try:
                replies.append(await self._next())
            except LostError:
                if replies and isinstance(replies[-1], ErrorReply):
                    raise replies[-1] from None
                raise
        self._is_idle = True
        return replies

    async def _next(self) -> Any:  # noqa: ANN401  a reply is whatever the server says
        while (value := self._reader.gets()) is NOT_ENOUGH:
            if self._end is not None:
                raise self._end
            self._arrival = asyncio.get_running_loop().create_future()
            await self._arrival
        return value

    def hand_over_to(self, protocol: Hearer) -> tuple[asyncio.ReadTransport, Callable[..., None]]:
        """Let this protocol hear all that comes from now on: whence it comes, and what sends a command."""
        transport = self._transport
        assert transport is not None
        transport.set_protocol(protocol)

        def send(*command: str) -> None:
            transport.write(_packed(command))

        return transport, send

    @property
    def certificate_ends(self) -> str:
        """When the server's certificate expires, as TLS says it; empty without TLS, or if it is pinned."""
        if self._endpoint.credentials.pinned_file:
            return ""
        secured = self._transport.get_extra_info("ssl_object") if self._transport else None
        return str(secured.getpeercert().get("notAfter", "")) if secured else ""

    def abort(self) -> None:
        """Close at once: unsent bytes are dropped, late ones are never read."""
        if self._transport is not None:
            self._transport.abort()
        self._transport = None
        self._stop(LostError("closed by this node"))

    # What the loop tells.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """It is open."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        """Take in an answer; of a server that speaks when nothing is asked, none is understood."""
        if self._is_idle:
            self.abort()
            return
        try:
            self._reader.feed(data)
        except ProtocolError as error:
            self._stop(error)
        self._wake()

    def connection_lost(self, error: Exception | None) -> None:
        """The server is gone, or has closed the connection."""
        lost = LostError(str(error or "closed by the server"))
        lost.__cause__ = error
        self._stop(lost)

    def _stop(self, why: LinkError) -> None:
        self._end = self._end or why
        self._wake()

    def _wake(self) -> None:
        if self._arrival is not None and not self._arrival.done():
            self._arrival.set_result(None)

    # How it comes to be.

    async def _connect(self) -> None:
        if self._endpoint.address.path:
            loop = asyncio.get_running_loop()
            await loop.create_unix_connection(lambda: self, self._endpoint.address.path)
            await asyncio.sleep(0)  # hear whoever hung up at once: after a write that fails nothing is read
            return
        self.phase = "resolving"
        *others, last = await self._resolver.resolve(self._patience_s)
        for address in others:
            with contextlib.suppress(OSError):  # a TimeoutError is one
                async with asyncio.timeout(self._patience_s):
                    await self._connect_to(address)
                    return
        await self._connect_to(last)

    async def _connect_to(self, address: str) -> None:
        connection = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
        try:
            # asyncio sets TCP_NODELAY; keepalive ends what a peer that vanished leaves behind
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            connection.setblocking(False)
            self.phase = "connecting"
            await asyncio.get_running_loop().sock_connect(connection, (address, self._endpoint.address.port))
            self._resolver.prefer(address)
            await self._secure(connection)
        except BaseException:
            connection.close()
            raise

    async def _secure(self, connection: socket.socket) -> None:
        context = name = None
        if self._endpoint.tls:
            self.phase = "handshaking"
            context, name = self._endpoint.credentials.tls_context(), self._endpoint.address.host
        loop = asyncio.get_running_loop()
        await loop.create_connection(lambda: self, sock=connection, ssl=context, server_hostname=name)


def without_error(replies: list[Any]) -> list[Any]:
    """These replies.

    Raises:
        ErrorReply: the first of them that is one.
    """
    for reply in replies:
        if isinstance(reply, ErrorReply):
            raise reply
    return replies


def _packed(command: tuple[str, ...]) -> bytes:
    packed: bytes = pack_command(command)  # type: ignore[arg-type]  # its stub allows one length only
    return packed
