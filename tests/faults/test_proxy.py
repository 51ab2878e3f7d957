"""The proxy injects each fault as documented, and is transparent otherwise."""

import asyncio
import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Self

import pytest

from leader.base.clock import now_ns
from tests.faults.proxy import Fault, Proxy, connect
from tests.support.polling import eventually

pytestmark = pytest.mark.stage("timing")

SHORT_TIMEOUT_S = 0.1
LONG_TIMEOUT_S = 10.0


class Echo:
    """A server that records and echoes each line."""

    def __init__(self) -> None:
        self.received: list[bytes] = []

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one client."""
        while line := await reader.readline():
            self.received.append(line)
            writer.write(line)
        writer.close()


@pytest.fixture
async def echo(directory: Path) -> AsyncIterator[Echo]:
    """Run the server behind the proxy."""
    server = Echo()
    async with await asyncio.start_unix_server(server.serve, directory / "echo"):
        yield server


@pytest.fixture(params=["unix", "tcp"])
async def proxy(request: pytest.FixtureRequest, directory: Path, echo: Echo) -> AsyncIterator[Proxy]:
    """Run the proxy in front of the server."""
    assert not echo.received
    path = directory / "proxy" if request.param == "unix" else None
    async with Proxy(f"unix://{directory / 'echo'}", path) as built:
        yield built


class Client:
    """One connection through the proxy."""

    def __init__(self, proxy: Proxy) -> None:
        self._proxy = proxy

    async def __aenter__(self) -> Self:
        self.reader, self.writer = await connect(self._proxy.own_url)
        return self

    async def __aexit__(self, *_: object) -> None:
        self.writer.close()

    async def request(self, text: bytes, within_s: float = LONG_TIMEOUT_S) -> bytes | None:
        """Send a line and return the reply: empty if the connection closed, or None on a timeout."""
        self.writer.write(text + b"\n")
        return await self.read_line(within_s)

    async def read_line(self, within_s: float) -> bytes | None:
        """Return the next line, in the same way."""
        try:
            async with asyncio.timeout(within_s):
                return (await self.reader.readline()).strip()
        except TimeoutError:
            return None
        except ConnectionError:
            return b""


async def test_proxy_without_fault_forwards_everything(proxy: Proxy) -> None:
    """It keeps the order in both directions, for several clients."""
    async with Client(proxy) as one, Client(proxy) as other:
        assert await one.request(b"a") == b"a"
        assert await other.request(b"b") == b"b"
        assert await one.request(b"c") == b"c"
    assert proxy.connections == 2


async def test_swallowed_requests_do_not_reach_server(proxy: Proxy, echo: Echo) -> None:
    """The client gets no reply either."""
    async with Client(proxy) as client:
        assert await client.request(b"a") == b"a"
        proxy.misbehave(Fault.SWALLOW_REQUESTS)
        assert await client.request(b"b", SHORT_TIMEOUT_S) is None
    assert echo.received == [b"a\n"]


async def test_swallowed_reply_executes_and_silences_its_connection(proxy: Proxy, echo: Echo) -> None:
    """Otherwise a later reply would be mistaken for the reply to an earlier request."""
    async with Client(proxy) as client:
        proxy.misbehave(Fault.SWALLOW_REPLIES)
        client.writer.write(b"a\n")
        await eventually(lambda: echo.received == [b"a\n"])
        assert await client.read_line(SHORT_TIMEOUT_S) is None
        proxy.misbehave(Fault.NONE)
        assert await client.request(b"b", SHORT_TIMEOUT_S) is None
    async with Client(proxy) as client:
        assert await client.request(b"c") == b"c"


async def test_refuse_fault_closes_open_and_new_connections(proxy: Proxy) -> None:
    """This models a dead server behind a load balancer."""
    async with Client(proxy) as client:
        assert await client.request(b"a") == b"a"
        proxy.misbehave(Fault.REFUSE)
        assert await client.read_line(LONG_TIMEOUT_S) == b""
    async with Client(proxy) as client:
        assert await client.read_line(LONG_TIMEOUT_S) == b""


async def test_cut_closes_open_connections_and_allows_new_ones(proxy: Proxy) -> None:
    """This models a firewall restart."""
    async with Client(proxy) as client:
        assert await client.request(b"a") == b"a"
        proxy.cut()
        assert await client.read_line(LONG_TIMEOUT_S) == b""
    async with Client(proxy) as client:
        assert await client.request(b"b") == b"b"


async def test_half_open_connections_stay_silent_and_new_ones_work(proxy: Proxy) -> None:
    """This models a firewall that lost its connection table, and notifies neither side."""
    async with Client(proxy) as client:
        assert await client.request(b"a") == b"a"
        proxy.lose_connections()
        assert await client.request(b"b", SHORT_TIMEOUT_S) is None
        async with Client(proxy) as other:
            assert await other.request(b"c") == b"c"


async def test_dribbled_replies_arrive_complete(proxy: Proxy) -> None:
    """They arrive in small pieces."""
    async with Client(proxy) as client:
        proxy.misbehave(Fault.DRIBBLE)
        assert await client.request(b"x" * 1000) == b"x" * 1000


async def test_trickled_replies_arrive_slowly_and_complete(proxy: Proxy) -> None:
    """They arrive one byte at a time."""
    async with Client(proxy) as client:
        proxy.misbehave(Fault.TRICKLE)
        begun = now_ns()
        assert await client.request(b"0123456789") == b"0123456789"
        assert now_ns() - begun > 10 * 5_000_000


async def test_delay_applies_in_both_directions(proxy: Proxy) -> None:
    """A round trip takes twice the delay."""
    async with Client(proxy) as client:
        proxy.delay_s = 0.05
        begun = now_ns()
        assert await client.request(b"a") == b"a"
        assert now_ns() - begun > 2 * 50_000_000


@pytest.mark.parametrize("proxy", ["unix"], indirect=True)
async def test_fault_can_target_one_process(proxy: Proxy) -> None:
    """Other processes are unaffected."""
    async with Client(proxy) as client:
        proxy.misbehave(Fault.SWALLOW_REPLIES, pid=os.getpid() + 1)
        assert await client.request(b"a") == b"a"
        proxy.misbehave(Fault.SWALLOW_REPLIES, pid=os.getpid())
        assert await client.request(b"b", SHORT_TIMEOUT_S) is None
