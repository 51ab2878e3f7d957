"""Seeded generators of malformed HTTP requests, and a harness that serves them.

The agent's real connection and routing code runs in this process on a fake transport, without sockets.
"""

import asyncio
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any

import h11

from leader.base.event_bus import EventListener
from leader.http_server.connection import HttpConnection
from leader.http_server.http import HttpRequest, HttpResponse, Unsubscribe
from leader.http_server.limits import FairRequestScheduler, HttpServerLimits
from leader.http_server.peers import PeerCredentials
from leader.http_server.router import Router

MAX_BUFFERED_BYTES = 200_000
"""Max bytes that one connection may buffer, for any input."""

METHODS = ["GET", "HEAD", "OPTIONS", "POST", "PUT", "DELETE", "CONNECT", "TRACE", "FOO", "get", "", "G\x00T"]
PATHS = [
    "/leader", "/v1/elections/default/leader", "/v1/elections/default", "/v1/elections/default/guard",
    "/v1/elections/default/work", "/v1/elections/default/step-down", "/v1/status", "/v1/history",
    "/v1/events",
    "/v1/jobs", "/v1/jobs/report", "/v1/jobs/report/claim", "/v1/jobs/report/run", "/v1/jobs/report/end",
    "/v1/pause", "/v1/resume", "/v1/nodes/b/forget", "/metrics", "/livez", "/readyz", "/", "", "*", "//",
    "/health",
    "/..", "/v1/mute", "/v1/unmute", "/v1/annotations", "/v1/runs/report/output", "/v1/jobs/report/output",
    "/v1/runs/report/delete-output", "/v1/jobs/report/turn",
    "/v1/runs?limit=b", "/v1/runs/report?cursor=1,report:default,b&election=default&id=b",
]  # fmt: skip
NAMES = [
    "..", ".", "a/../b", "%2e%2e%2f", "%00", "%0d%0aX: y", "\x1b[31m", "%1b%5b31m", "é", "%ff", "a" * 65, "%",
    "a b", '"', "'", "<script>", "{}", "%s", "{0}", "$(id)", "`id`", ";", "|", "\u202e", "default", "-", "_",
]  # fmt: skip
HEADERS = [
    "Host: leader", "Host:", "Connection: close", "Connection: keep-alive", "Connection: upgrade, close",
    "Content-Length: 2", "Content-Length: 0", "Content-Length: 99999999999999999999", "Content-Length: -1",
    "Content-Length: 1" + "0" * 5000, "Transfer-Encoding: chunked", "Transfer-Encoding: gzip",
    "Expect: 100-continue",
    "Upgrade: websocket", "X: " + "y" * 9000, ": empty", "No colon", " folded", "A\x00: b", "Ä: ö",
    "Host: two",
]  # fmt: skip
VALUES: list[Any] = [
    0, 1, -1, 2**53, 2**63, 10**400, 1.5, 1e308, float("nan"), True, None, "", "default", "x" * 300, [],
    {}, [[]],
    "..", "a/b", "\x1b[2J", "\x00", "\r\nX: y", "done", "failed", "skip", "allow", "\ud800", {"a": 1},
]  # fmt: skip
KEYS = [
    "to", "drain", "force", "timeout_ms", "reason", "for_ms", "gap_ms", "wait_ms", "nonce", "election",
    "tick_ms",
    "overlap", "rerun_interrupted", "called_at_ns", "state", "term", "duration_ms", "code", "other",
    "id", "node", "attempt", "position", "data", "end", "unlogged",
    "settings", "number", "enclosing_runs", "waiting",
]  # fmt: skip


def target(random: Random) -> str:
    """Generate a possibly malformed request target."""
    path = random.choice(PATHS)
    if random.random() < 0.4:
        path = path.replace(random.choice(["default", "report", "b", "v1"]), random.choice(NAMES))
    if random.random() < 0.2:
        path += "?" + random.choice(NAMES)
    return random.choice(["", "", "", "", "http://x"]) + path


def body(random: Random) -> bytes:
    """Generate a possibly malformed JSON object."""
    content = {random.choice(KEYS): random.choice(VALUES) for _ in range(random.randrange(5))}
    text = json.dumps(content).encode()
    dice = random.random()
    if dice < 0.1:
        return random.randbytes(random.randrange(200))
    return text[: random.randrange(len(text) + 1)] if dice < 0.2 else b"[" * 10_000 if dice < 0.21 else text


def request(random: Random) -> bytes:
    """Generate a possibly malformed request."""
    headers = [random.choice(HEADERS) for _ in range(random.randrange(4))]
    if random.random() < 0.8:
        headers.insert(0, "Host: leader")
    content = body(random) if random.random() < 0.4 else b""
    if content and random.random() < 0.8:
        headers.append(f"Content-Length: {len(content)}")
    version = random.choice(["HTTP/1.1"] * 8 + ["HTTP/1.0", "HTTP/2.0", "HTTP/1.1 x", ""])
    lines = [f"{random.choice(METHODS)} {target(random)} {version}", *headers, "", ""]
    end = "\r\n" if random.random() < 0.95 else random.choice(["\n", "\r", "\0"])
    return end.join(lines).encode("utf-8", "surrogatepass") + content


def mutate(random: Random, data: bytes) -> bytes:
    """Randomly replace, duplicate or delete parts of `data`."""
    for _ in range(random.randrange(3)):
        where = random.randrange(len(data) + 1)
        what = random.choice(
            [random.randbytes(random.randrange(4)), b"\r\n", b"\x00", data[:where][-20:], b"\x16\x03"]
        )
        data = data[:where] + what + data[where + random.randrange(3) :]
    return data


def session(random: Random) -> list[bytes]:
    """Generate the chunks that one client sends."""
    dice = random.random()
    if dice < 0.05:
        return [random.randbytes(random.randrange(400))]
    data = b"".join(request(random) for _ in range(random.choice([1, 1, 1, 2, 5])))
    if dice < 0.4:
        data = mutate(random, data)
    if dice > 0.9:
        data = data[: random.randrange(len(data) + 1)]
    if random.random() < 0.7:
        return [data]
    cut = random.randrange(len(data) + 1)
    return [data[:cut], data[cut:]]


class Transport(asyncio.Transport):
    """A fake transport that records the server's output and whether it closed the connection."""

    def __init__(self) -> None:
        super().__init__()
        self.said = bytearray()
        self.closed = False
        self.paused = False

    def get_extra_info(self, name: str, default: object = None) -> Any:  # noqa: ARG002 - asyncio's
        """Return a fake socket, so the peer is unknown unless the test sets it."""
        return NoSocket()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Ignore the limits, since writes are never buffered."""

    def get_write_buffer_size(self) -> int:
        return 0

    def write(self, data: bytes | bytearray | memoryview) -> None:
        assert not self.closed, "written to a connection that is over"
        self.said += data

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        """Ignore the end of the server's output."""

    def is_closing(self) -> bool:
        return self.closed

    def close(self) -> None:
        self.closed = True

    def abort(self) -> None:
        self.closed = True

    def pause_reading(self) -> None:
        self.paused = True

    def resume_reading(self) -> None:
        self.paused = False


class NoSocket:
    """A fake socket without peer credentials."""

    def setsockopt(self, *_: object) -> None:
        """Ignore the option, since there is no buffer to size."""

    def getsockopt(self, *_: object) -> bytes:
        raise OSError("no socket")


@dataclass
class Host:
    """A fake owner of connections that responds like the agent's HTTP server."""

    path = None

    router: Router
    limits: HttpServerLimits = field(default_factory=HttpServerLimits)
    turns: FairRequestScheduler = field(default_factory=lambda: FairRequestScheduler(1000))
    buffer: bytearray = field(default_factory=lambda: bytearray(16_384))
    leaves: list[Unsubscribe] = field(default_factory=list)

    def opened(self, connection: HttpConnection) -> None: ...

    def mark_idle(self, connection: HttpConnection) -> None: ...

    def record_unread(self, connection: HttpConnection, waiting_bytes: int) -> None: ...

    def closed(self, connection: HttpConnection) -> None:  # noqa: ARG002 - required by the interface
        while self.leaves:
            self.leaves.pop()()

    def respond(self, _connection: HttpConnection, request: HttpRequest) -> HttpResponse:
        return self.router.respond(request)

    def admit(self, _connection: HttpConnection, response: HttpResponse) -> HttpResponse:
        return response

    def start_stream(
        self, _connection: HttpConnection, subscribe: Callable[[EventListener], Unsubscribe]
    ) -> None:
        self.leaves.append(subscribe(lambda _change: None))


ROOT = PeerCredentials(1, 0, 0, frozenset({0}))


async def run_session(host: Host, pieces: list[bytes], peer: PeerCredentials | None) -> bytes:
    """Feed `pieces` to a new connection and return the server's complete output."""
    transport, connection = Transport(), HttpConnection(host)
    connection.connection_made(transport)
    connection.peer = peer
    for piece in pieces:
        for start in range(0, len(piece), len(host.buffer)):
            if transport.closed:
                break
            part = piece[start : start + len(host.buffer)]
            host.buffer[: len(part)] = part
            connection.buffer_updated(len(part))
            for _ in range(100):
                if not (transport.paused or connection._deferred):
                    break
                await asyncio.sleep(0)
    kept = len(connection._body) + len(connection._http.trailing_data[0])
    assert kept <= MAX_BUFFERED_BYTES, f"{kept} bytes are kept"
    transport.closed = True
    connection.connection_lost(None)
    return bytes(transport.said)


def check(said: bytes) -> int:
    """Validate the head of the first response; return 1, or 0 if there is none.

    Raises:
        AssertionError: the response is malformed or has status 500.
    """
    answers, client = 0, None
    while said:
        client = h11.Connection(h11.CLIENT)
        client.send(h11.Request(method="GET", target="/", headers=[("Host", "x")]))
        client.send(h11.EndOfMessage())
        client.receive_data(said)
        event = client.next_event()
        while isinstance(event, h11.InformationalResponse):
            event = client.next_event()
        if event is h11.NEED_DATA:
            break
        assert isinstance(event, h11.Response), event
        assert event.status_code != 500, said
        for name, value in event.headers:
            assert bytes(name + value).isascii(), value
            assert bytes(value).decode().isprintable(), value
        answers += 1
        break  # the first response's length depends on its request: HEAD has no body
    return answers
