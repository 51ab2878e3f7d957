"""Idle connections whose age the test controls, so that a stall of the machine evicts no other client."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tests.unit.api.talking import StreamPair, request

IDLE_MS = 10_000
"""An idle time that passes only through `advance_loop_clock`."""
NEVER_MS = 10**9


def advance_loop_clock(monkeypatch: pytest.MonkeyPatch, duration_ms: int) -> None:
    """Move the running event loop's clock forward."""
    loop = asyncio.get_running_loop()
    monkeypatch.setattr(loop, "time", lambda now=loop.time: now() + duration_ms / 1000)


async def open_idle_connections(connect: Callable[[], Awaitable[StreamPair]], count: int) -> list[StreamPair]:
    """Open connections, and return once the server has accepted them. Only the last one sends a request."""
    connections = [await connect() for _ in range(count)]
    reader, writer = connections[-1]
    writer.write(request("/livez", "HEAD"))
    await reader.readuntil(b"\r\n\r\n")  # the server accepts connections in order
    return connections
