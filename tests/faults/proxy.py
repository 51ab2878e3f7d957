"""A fault-injecting proxy between agents and one Redis server.

It delays or drops traffic per direction in user space, since kernels without `tc netem` cannot. Faults can
change while connections are open. It listens on a loopback port or a Unix socket. A Unix socket identifies
the peer process, so a fault can target one agent.
"""

import asyncio
import contextlib
import os
import socket
import struct
from dataclasses import dataclass, field
from enum import Enum, auto
from pathlib import Path
from random import Random
from typing import Self
from urllib.parse import urlsplit

DRIBBLE_PIECES = 7
TRICKLE_S = 0.005
_Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Fault(Enum):
    """A fault applied to proxied traffic."""

    NONE = auto()
    SWALLOW_REQUESTS = auto()
    """Nothing reaches the server; connections stay open."""
    SWALLOW_REPLIES = auto()
    """Requests are executed, but replies are dropped."""
    SWALLOW_ALL = auto()
    """Both directions are dropped, as with an unplugged cable."""
    REFUSE = auto()
    """Open connections are cut and new ones closed at once."""
    DRIBBLE = auto()
    """Replies come back in several pieces, one after the other."""
    TRICKLE = auto()
    """Replies arrive byte by byte and take seconds, though no single read times out."""
    HOLD_REQUESTS = auto()
    """Requests are buffered until the fault ends, then delivered even if the client has given up."""
    HOLD_REPLIES = auto()
    """Requests are executed; replies are buffered until the fault ends."""


class Direction(Enum):
    """A traffic direction, whose value is the set of faults that drop it."""

    TO_SERVER = frozenset({Fault.SWALLOW_REQUESTS, Fault.SWALLOW_ALL})
    TO_CLIENT = frozenset({Fault.SWALLOW_REPLIES, Fault.SWALLOW_ALL})


HOLDS = {Direction.TO_SERVER: Fault.HOLD_REQUESTS, Direction.TO_CLIENT: Fault.HOLD_REPLIES}
"""The fault that buffers each direction."""


@dataclass(slots=True, eq=False)
class ProxiedConnection:
    """One proxied connection; `pid` is the client's process ID, or 0 if unknown."""

    pid: int
    to_client: asyncio.StreamWriter
    to_server: asyncio.StreamWriter | None = None
    over: asyncio.Event = field(default_factory=asyncio.Event)
    half_open: bool = False
    """Whether all traffic is silently dropped."""

    def cut(self) -> None:
        """Close both ends."""
        self.to_client.close()
        if self.to_server is not None:
            self.to_server.close()


@dataclass(slots=True)
class Proxy:
    """Forward traffic to the server at `url`, with adjustable faults and delay.

    The proxy listens at `path` or on a loopback port, and reuses that address when entered again.
    """

    url: str
    path: Path | None = None
    host: str = "127.0.0.1"
    """Listening address if `path` is not set."""
    delay_s: float = 0.0
    """Added to each chunk, in each direction."""
    jitter_s: float = 0.0
    """Max additional random delay per chunk."""
    listening_port: int = 0
    connections: int = 0
    """Accepted so far."""
    _fault: Fault = Fault.NONE
    _faults: dict[int, Fault] = field(default_factory=dict)
    _server: asyncio.Server | None = None
    _passages: set[ProxiedConnection] = field(default_factory=set)
    _changed: asyncio.Event = field(default_factory=asyncio.Event)
    """Set, and replaced, whenever a fault begins or ends."""
    _random: Random = field(default_factory=Random)

    async def __aenter__(self) -> Self:
        if self.path is not None:
            self._server = await asyncio.start_unix_server(self._accept, self.path)
        else:
            self._server = await asyncio.start_server(self._accept, self.host, self.listening_port)
            self.listening_port = self._server.sockets[0].getsockname()[1]
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._server is not None
        self._server.close()
        self.misbehave(Fault.NONE)
        self.cut()
        await self._server.wait_closed()
        for passage in tuple(self._passages):
            await passage.over.wait()

    @property
    def own_url(self) -> str:
        """Return the URL that agents connect to."""
        return f"unix://{self.path}" if self.path else f"redis://{self.host}:{self.listening_port}/0"

    def misbehave(self, fault: Fault, *, pid: int = 0) -> None:
        """Apply `fault` to new and open connections of all clients, or only of process `pid`."""
        if pid:
            self._faults[pid] = fault
        else:
            self._fault = fault
            self._faults.clear()
        self._changed.set()
        self._changed = asyncio.Event()
        if fault is Fault.REFUSE:
            self.cut(pid=pid)

    def cut(self, *, pid: int = 0) -> None:
        """Close every open connection, or those of one process."""
        for passage in tuple(self._passages):
            if pid in (0, passage.pid):
                passage.cut()

    def lose_connections(self) -> None:
        """Silently drop all traffic on open connections; new ones work."""
        for passage in self._passages:
            passage.half_open = True

    async def _fault_now(self, passage: ProxiedConnection, way: Direction) -> Fault:
        """Wait until this direction is no longer buffered, then return the active fault."""
        while (fault := self._fault_for(passage.pid)) is HOLDS[way]:
            await self._changed.wait()
        return fault

    def _fault_for(self, pid: int) -> Fault:
        return self._faults.get(pid, self._fault)

    async def _accept(self, client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        self.connections += 1
        passage = ProxiedConnection(_pid_of(to_client), to_client)
        self._passages.add(passage)
        try:
            if self._fault_for(passage.pid) is not Fault.REFUSE:
                await self._carry(passage, client)
        finally:
            passage.cut()
            self._passages.discard(passage)
            passage.over.set()

    async def _carry(self, passage: ProxiedConnection, client: asyncio.StreamReader) -> None:
        try:
            server, to_server = await connect(self.url)
        except OSError:
            return
        passage.to_server = to_server
        await asyncio.gather(
            self._forward(passage, client, to_server, Direction.TO_SERVER),
            self._forward(passage, server, passage.to_client, Direction.TO_CLIENT),
        )

    async def _forward(
        self,
        passage: ProxiedConnection,
        source: asyncio.StreamReader,
        sink: asyncio.StreamWriter,
        way: Direction,
    ) -> None:
        """Forward bytes in one direction until either end closes.

        After one chunk is dropped, all later ones in that direction are too, since TCP streams have no gaps.
        """
        swallows = False
        with contextlib.suppress(OSError):
            while chunk := await source.read(65_536):
                if self.delay_s or self.jitter_s:
                    await asyncio.sleep(self.delay_s + self._random.uniform(0, self.jitter_s))
                fault = await self._fault_now(passage, way)
                swallows = swallows or passage.half_open or fault in way.value
                if swallows:
                    continue
                await _write(sink, chunk, fault if way is Direction.TO_CLIENT else Fault.NONE)
        passage.cut()


async def connect(url: str) -> _Streams:
    """Open a connection to the server at `url`."""
    parts = urlsplit(url)
    if parts.scheme == "unix":
        return await asyncio.open_unix_connection(parts.path)
    return await asyncio.open_connection(parts.hostname, parts.port)


async def _write(sink: asyncio.StreamWriter, chunk: bytes, fault: Fault) -> None:
    size, pause_s = len(chunk), 0.0
    if fault is Fault.TRICKLE:
        size, pause_s = 1, TRICKLE_S
    elif fault is Fault.DRIBBLE:
        # With a fixed size, a large reply would take so many writes that it times out on a busy machine.
        size = max(1, len(chunk) // DRIBBLE_PIECES)
    for begin in range(0, len(chunk), size):
        sink.write(chunk[begin : begin + size])
        await sink.drain()
        await asyncio.sleep(pause_s)


def _pid_of(client: asyncio.StreamWriter) -> int:
    """Return the peer process ID of a Unix socket, or 0 if unavailable."""
    peer: socket.socket = client.get_extra_info("socket")
    if peer.family != socket.AF_UNIX or os.uname().sysname != "Linux":
        return 0
    pid: int = struct.unpack("3i", peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[0]
    return pid
