"""The fast path for leadership probes responds exactly like h11, and leaves other requests to h11."""

import asyncio
import socket
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from leader.server import probes
from leader.server.probes import LeadershipProbeRequest
from tests.unit.api.fakes import FakeSource, serving
from tests.unit.api.talking import REQUEST_TIMEOUT_S, connected

METHODS = st.sampled_from(["GET", "HEAD", "OPTIONS", "POST", "get", "GETS"])
TARGETS = st.sampled_from(
    [
        "/leader",
        "/v1/elections/default/leader",
        "/v1/elections/x/leader",
        "/leader?x",
        "/leader/",
        "/livez",
        "*",
    ]
)
VERSIONS = st.sampled_from(["HTTP/1.1", "HTTP/1.0", "HTTP/1.2", "HTTP/2", "http/1.1", ""])
NAMES = st.sampled_from(
    [
        *(
            "Host",
            "host",
            "User-Agent",
            "Accept",
            "Accept-Encoding",
            "Connection",
            "Expect",
            "Upgrade",
            "Cookie",
        ),
        *("X-Forwarded-For", "Content-Length", "Transfer-Encoding", "Connection ", ""),
    ]
)
VALUES = st.sampled_from(
    [
        *("close", "keep-alive", "leader", "a b", "[::1]:80", "*/*", "100-continue", "close, te", "chunked"),
        *("", " ", "\t", "\x00", "é", "5"),
    ]
)
COLONS = st.sampled_from([":", ": ", ":  ", ""])
ENDS = st.sampled_from(["\r\n", "\n", "\r\n "])


@st.composite
def requests(draw: st.DrawFn) -> bytes:
    """Generate a simple probe request, or a near miss."""
    headers = ["Host: leader\r\n"] if draw(st.booleans()) else []
    headers += [
        "".join(header) for header in draw(st.lists(st.tuples(NAMES, COLONS, VALUES, ENDS), max_size=4))
    ]
    head = f"{draw(METHODS)} {draw(TARGETS)} {draw(VERSIONS)}\r\n{''.join(headers)}\r\n"
    return head.encode("latin-1") + draw(st.sampled_from([b"", b"", b"{}", b"\r\n"]))


async def in_pieces(path: Path, *pieces: bytes) -> bytes:
    """Connect, send these pieces separately, and return the response."""
    async with connected(path) as (reader, writer):
        for piece in pieces:
            await asyncio.sleep(0.0)  # lets the server accept, then read each piece separately
            await asyncio.sleep(0.0)
            writer.write(piece)
            await asyncio.sleep(0.0)
            await asyncio.sleep(0.0)
        writer.write_eof()
        return await reader.read()


async def at_once(path: Path, sent: bytes) -> bytes:
    """Send the request before the server accepts the connection, and return the response."""
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        client.sendall(sent)
        client.shutdown(socket.SHUT_WR)
        client.setblocking(False)
        answer = b""
        while more := await asyncio.get_running_loop().sock_recv(client, 65536):
            answer += more
        return answer


async def distinct_responses(path: Path, sent: bytes, source: FakeSource) -> set[bytes]:
    """Return the distinct responses from h11, which gets two pieces, and from both fast paths."""
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, source):
        return {
            await in_pieces(path, sent[:3], sent[3:]),
            await in_pieces(path, sent),
            await at_once(path, sent),
        }


@given(sent=requests(), leads=st.booleans())
@settings(max_examples=300, suppress_health_check=[HealthCheck.function_scoped_fixture])
def test_probe_fast_path_responds_exactly_like_h11(path: Path, sent: bytes, leads: bool) -> None:  # noqa: FBT001
    """The bytes are equal with and without keep-alive, for simple probes and near misses."""
    assert len(asyncio.run(distinct_responses(path, sent, FakeSource(leads=leads)))) == 1


@pytest.mark.parametrize(
    ("sent", "read"),
    [
        (b"GET /leader HTTP/1.0\r\n\r\n", LeadershipProbeRequest("GET", "/leader", closes=True)),
        (
            b"OPTIONS /leader HTTP/1.0\r\nhost: a\r\n\r\n",
            LeadershipProbeRequest("OPTIONS", "/leader", closes=True),
        ),
        (
            b"GET /leader HTTP/1.0\r\nHost: h:8009\r\nUser-Agent: ApacheBench/2.3\r\nAccept: */*\r\n\r\n",
            LeadershipProbeRequest("GET", "/leader", closes=True),
        ),
        (
            b"GET /leader HTTP/1.1\r\nHost: [::1]:8009\r\nUser-Agent: curl/8\r\nAccept: */*\r\n\r\n",
            LeadershipProbeRequest("GET", "/leader", closes=False),
        ),
        (
            b"HEAD /v1/elections/reports/leader HTTP/1.1\r\nHost: leader\r\nConnection: close\r\n\r\n",
            LeadershipProbeRequest("HEAD", "/v1/elections/reports/leader", closes=True),
        ),
    ],
)
def test_parse_probe_accepts_load_balancer_and_is_leader_requests(
    sent: bytes, read: LeadershipProbeRequest
) -> None:
    """HAProxy checks, ab, curl and `leader is-leader` all take the fast path."""
    assert probes.parse_probe(sent) == read


@pytest.mark.parametrize(
    "sent",
    [
        b"GET /leader HTTP/1.1\r\n\r\n",
        b"GET /leader HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n",
        b"GET /leader HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n",
        b"GET /leader HTTP/1.0\r\n\r\nGET /leader HTTP/1.0\r\n\r\n",
        b"GET /leader HTTP/1.0\r\n",
        b"GET /v1/elections/a%2Fb/leader HTTP/1.0\r\n\r\n",
        b"GET /leader HTTP/1.0\r\nAccept: " + b"x" * probes.MAX_PROBE_BYTES + b"\r\n\r\n",
    ],
)
def test_parse_probe_leaves_other_requests_to_h11(sent: bytes) -> None:
    """These are incomplete, pipelined, escaped, too long, invalid, or have a body."""
    assert probes.parse_probe(sent) is None
