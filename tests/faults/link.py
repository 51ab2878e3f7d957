"""A network link to one server, with a round-trip time and a bandwidth, that can be cut.

Unlike `proxy`, it delays data in flight without holding up the data behind it, so a round trip takes the same
time under any traffic. Connections share the bandwidth packet by packet, and opening one takes a round trip.
"""

import asyncio
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import Self

from tests.support.ports import free_port
from tests.support.processes import give_service_priority

HOST = "127.0.0.1"
PACKET_BYTES, MAX_READ_BYTES = 1460, 65_536
CUT_POLL_S = 0.05


class Wire:
    """A queue whose packets are sent one after the other."""

    def __init__(self) -> None:
        self._free_at = 0.0

    async def send(self, duration_s: float) -> None:
        """Wait until the earlier packets have been sent, and then one that takes `duration_s`."""
        now = asyncio.get_running_loop().time()
        # The time is reserved in advance. With a lock, every late wakeup would reduce the bandwidth.
        self._free_at = max(self._free_at, now) + duration_s
        await asyncio.sleep(self._free_at - now)


class Link:
    """A proxy from `port` to a server's port, both on loopback. Any thread may change its attributes."""

    def __init__(self, server_port: int) -> None:
        self.port = free_port()
        self.round_trip_s = 0.0
        self.bits_per_s = 0
        """The bandwidth in each direction; 0 is unlimited."""
        self._is_cut = False
        self.connections = 0
        """Accepted so far."""
        self.bytes = 0
        """Sent so far, in both directions."""
        self._server_port = server_port
        self._cuts = 0
        self._to_server, self._to_client = Wire(), Wire()
        self._packet_bytes = PACKET_BYTES
        self._tasks: set[asyncio.Task[None]] = set()

    def share(self, wire: Wire) -> None:
        """Send both directions through one queue with other links, where a large write delays all others.

        Call this before any connection is opened.
        """
        self._to_server = self._to_client = wire
        self._packet_bytes = MAX_READ_BYTES

    async def __aenter__(self) -> Self:
        self._listener = await asyncio.start_server(self._accept, HOST, self.port, backlog=511)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._listener.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    @contextmanager
    def cut(self) -> Iterator[None]:
        """Cut the link during the block.

        Open connections stay silent forever, as after a firewall has lost its state. New ones wait.
        """
        self._is_cut = True
        self._cuts += 1
        yield
        self._is_cut = False

    def _accept(self, client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        self.connections += 1
        task = asyncio.create_task(self._connect(client, to_client))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _connect(self, client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        with closing(to_client), suppress(OSError):
            while self._is_cut:  # noqa: ASYNC110 - another thread ends the cut
                await asyncio.sleep(CUT_POLL_S)
            cuts = self._cuts
            await asyncio.sleep(self.round_trip_s)  # TCP's handshake
            server, to_server = await asyncio.open_connection(HOST, self._server_port)
            with closing(to_server):
                await asyncio.gather(
                    self._forward(client, to_server, self._to_server, cuts),
                    self._forward(server, to_client, self._to_client, cuts),
                )

    async def _forward(
        self, source: asyncio.StreamReader, sink: asyncio.StreamWriter, wire: Wire, cuts: int
    ) -> None:
        """Forward one direction until its end. `cuts` is the number of cuts before the connection opened."""
        loop = asyncio.get_running_loop()
        arrival = 0.0
        while True:
            try:
                data = await source.read(self._packet_bytes if self.bits_per_s else MAX_READ_BYTES)
            except OSError:
                data = b""
            if self.bits_per_s:
                await wire.send(8 * len(data) / self.bits_per_s)
            self.bytes += len(data)
            # Timers with equal times fire in any order, and the round-trip time may have become shorter.
            arrival = max(loop.time() + self.round_trip_s / 2, arrival + 1e-6)
            if not data:
                await asyncio.sleep(arrival - loop.time())
                if cuts == self._cuts:
                    sink.close()
                return
            loop.call_at(arrival, self._deliver, data, sink, cuts)

    def _deliver(self, data: bytes, sink: asyncio.StreamWriter, cuts: int) -> None:
        if cuts == self._cuts and not sink.is_closing():
            sink.write(data)


@contextmanager
def links_to(server_ports: Sequence[int]) -> Iterator[list[Link]]:
    """Run a link to each server in a background thread."""
    links = [Link(port) for port in server_ports]
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner, ExitStack() as stack:
        loop = runner.get_loop()
        for link in links:
            runner.run(link.__aenter__())
            stack.callback(lambda link=link: runner.run(link.__aexit__()))
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        stack.callback(thread.join)
        stack.callback(loop.call_soon_threadsafe, loop.stop)
        give_service_priority(thread.native_id)  # a busy machine must not make the link slower
        yield links
