"""Operator requests are validated before they need a waiting slot."""

from pathlib import Path

import pytest

from leader.api.async_transport import fetch
from leader.base.clock import now_ns
from leader.base.durations import MINUTE_NS
from leader.http_server.binding import bind_socket
from leader.http_server.limits import HttpServerLimits
from tests.unit.api.fakes import FakeSource, fake_server


@pytest.mark.parametrize(
    ("target", "body", "status"),
    [
        ("/v1/resume", b"[", 400),
        ("/v1/pause", b'{"for_ms": 0}', 400),
        ("/v1/nodes/a%20b/forget", b"{}", 400),
        ("/v1/elections/default/step-down", b'{"to": 7}', 400),
        ("/v1/elections/missing/step-down", b"{}", 404),
        ("/v1/pause", b"{}", 503),
    ],
)
async def test_full_server_returns_503_only_for_valid_request(
    tmp_path: Path, target: str, body: bytes, status: int
) -> None:
    """Retrying a malformed request would never help."""
    path = str(tmp_path / "s")
    server = fake_server(FakeSource(), HttpServerLimits(waiting=0))
    with bind_socket(path) as listening:
        server.serve(listening)
        try:
            assert (await fetch(path, target, now_ns() + MINUTE_NS, body))[0] == status
        finally:
            await server.close()
