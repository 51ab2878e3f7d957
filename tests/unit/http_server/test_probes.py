"""The leadership probes of load balancers, on a real socket."""

import asyncio
import json
import socket
from pathlib import Path

import pytest

from tests.unit.api.fakes import FakeSource, serving
from tests.unit.api.talking import REQUEST_TIMEOUT_S, connected, send_raw

PROBES = {
    "haproxy": b"OPTIONS /leader HTTP/1.0\r\nhost: a\r\n\r\n",
    "no headers": b"GET /leader HTTP/1.0\r\n\r\n",
    "ab": b"GET /leader HTTP/1.0\r\nHost: h:8009\r\nUser-Agent: ApacheBench/2.3\r\nAccept: */*\r\n\r\n",
    "head": b"HEAD /v1/elections/reports/leader HTTP/1.1\r\nHost: leader\r\nConnection: close\r\n\r\n",
}


@pytest.mark.parametrize("probe", PROBES.values(), ids=PROBES)
@pytest.mark.parametrize(("leads", "status"), [(True, b"200 OK"), (False, b"503 Service Unavailable")])
async def test_probe_gets_leadership_status_and_is_closed(
    path: Path, probe: bytes, status: bytes, *, leads: bool
) -> None:
    """Only the response to HEAD has no body."""
    async with serving(path, FakeSource(leads=leads)):
        head, _, body = (await send_raw(path, probe)).partition(b"\r\n\r\n")
    status_line, *headers = head.split(b"\r\n")
    assert status_line == b"HTTP/1.1 " + status
    assert {b"Connection: close", b"Cache-Control: no-store", b"Leader-Term: 4610"} <= set(headers)
    if probe.startswith(b"HEAD"):
        assert body == b""
    else:
        assert json.loads(body)["leader"] is leads


async def test_probe_sent_before_connection_is_accepted_gets_response(path: Path) -> None:
    """The request and the end of the input are both waiting when the server first sees the socket."""
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path):
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(path))
            client.sendall(PROBES["haproxy"])
            client.shutdown(socket.SHUT_WR)
            client.setblocking(False)
            response = await asyncio.get_running_loop().sock_recv(client, 65536)
    assert response.startswith(b"HTTP/1.1 200 OK\r\n")


async def test_keep_alive_probes_get_current_leadership(path: Path) -> None:
    """No response is reused."""
    async with (
        asyncio.timeout(REQUEST_TIMEOUT_S),
        serving(path) as source,
        connected(path) as (reader, writer),
    ):
        for leads, status in ((True, b"200"), (False, b"503")):
            source.leads = leads
            writer.write(b"HEAD /leader HTTP/1.1\r\nHost: [::1]:8009\r\nUser-Agent: curl/8\r\n\r\n")
            assert (await reader.readuntil(b"\r\n\r\n")).split()[1] == status
