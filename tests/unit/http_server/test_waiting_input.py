"""The memory for requests that wait behind a deferred response."""

import asyncio
import gc
import weakref

from leader.http_server.connection import HttpConnection
from tests.fuzz.clients import Host, Transport
from tests.support.polling import eventually
from tests.unit.api.fake_components import fake_router
from tests.unit.api.fakes import FakeSource

REQUEST = b"GET /v1/jobs HTTP/1.1\r\nHost: leader\r\n\r\n"


class SlowJobsSource(FakeSource):
    """Lists the jobs once for each release of `permits`."""

    def __init__(self) -> None:
        super().__init__()
        self.permits = asyncio.Semaphore(0)

    async def refresh_runs(self, _only: str = "") -> None:
        await self.permits.acquire()


class PipeliningClient:
    """A connection to a server whose responses wait for the test."""

    def __init__(self) -> None:
        self._source = SlowJobsSource()
        self.transport = Transport()
        self.connection = HttpConnection(Host(fake_router(self._source)))
        self.connection.connection_made(self.transport)

    def send_requests(self, count: int) -> None:
        data = REQUEST * count
        self.connection.get_buffer(-1)[: len(data)] = data
        self.connection.buffer_updated(len(data))

    async def read_response(self) -> None:
        self.transport.said.clear()
        self._source.permits.release()
        await eventually(lambda: self.transport.said.startswith(b"HTTP/1.1 200"))


async def test_client_is_disconnected_when_its_waiting_requests_exceed_the_limit() -> None:
    """Each batch is 12 kB, and the limit is 32 kB. A response in between does not renew the allowance."""
    client = PipeliningClient()
    for _ in range(2):
        client.send_requests(300)
        await client.read_response()
    assert not client.transport.closed
    client.send_requests(300)
    assert client.transport.closed


async def test_disconnect_frees_waiting_requests_without_a_garbage_collection() -> None:
    """Full collections are rare, so the input of many closed connections would pile up."""
    client = PipeliningClient()
    client.send_requests(300)
    await client.read_response()
    connection = weakref.ref(client.connection)
    gc.disable()
    try:
        client.connection.connection_lost(None)
        del client
        await eventually(lambda: connection() is None)
    finally:
        gc.enable()
