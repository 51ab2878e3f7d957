"""One proxy per server of a quorum, on an event loop in a separate thread.

Tests can therefore poll synchronously without blocking the agents' traffic.
"""

import asyncio
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import AsyncExitStack, contextmanager
from pathlib import Path

from tests.faults.proxy import Fault, Proxy


class ProxyGroup:
    """The proxies, in server order. Each method takes effect before it returns."""

    def __init__(self, urls: Sequence[str], directory: Path | None = None) -> None:
        """Use Unix sockets in `directory` if given, otherwise loopback ports."""
        self.proxies = [
            Proxy(url, directory / f"p{index}" if directory else None) for index, url in enumerate(urls)
        ]
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    @property
    def urls(self) -> list[str]:
        """Return the URLs that agents connect to."""
        return [proxy.own_url for proxy in self.proxies]

    def misbehave(self, fault: Fault, *indices: int, pid: int = 0) -> None:
        """Apply `fault` on these proxies to all agents, or only to process `pid`."""
        for index in indices:
            self._do(lambda index=index: self.proxies[index].misbehave(fault, pid=pid))

    def delay(self, seconds: float, *indices: int) -> None:
        """Delay each chunk on these proxies, in both directions."""
        for index in indices:
            self.proxies[index].delay_s = seconds

    def cut(self, *indices: int) -> None:
        """Close every connection through these proxies; new ones work."""
        for index in indices:
            self._do(self.proxies[index].cut)

    def lose_connections(self, *indices: int) -> None:
        """Leave every connection through these proxies half open; new ones work."""
        for index in indices:
            self._do(self.proxies[index].lose_connections)

    def mend(self) -> None:
        """Clear all faults and delays."""
        self.delay(0.0, *range(len(self.proxies)))
        self.misbehave(Fault.NONE, *range(len(self.proxies)))

    def _do(self, action: Callable[[], None]) -> None:
        done = threading.Event()

        def act() -> None:
            action()
            done.set()

        self._loop.call_soon_threadsafe(act)
        assert done.wait(10), "the proxies hang"


@contextmanager
def wall(urls: Sequence[str], directory: Path | None = None) -> Iterator[ProxyGroup]:
    """Run a proxy for each URL during the block."""
    built = ProxyGroup(urls, directory)
    built._thread.start()
    stack = AsyncExitStack()

    async def build() -> None:
        for proxy in built.proxies:
            await stack.enter_async_context(proxy)

    try:
        asyncio.run_coroutine_threadsafe(build(), built._loop).result(10)
        yield built
    finally:
        asyncio.run_coroutine_threadsafe(stack.aclose(), built._loop).result(10)
        built._loop.call_soon_threadsafe(built._loop.stop)
        built._thread.join()
        built._loop.close()
