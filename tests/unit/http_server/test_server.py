"""The HTTP server on a real socket, with well-behaved and misbehaving clients."""

import asyncio
import json
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import h11
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from leader.http_server import listener
from leader.http_server.binding import bind_socket
from leader.http_server.limits import HttpServerLimits
from tests.support.polling import eventually, throughout
from tests.unit.api.fakes import FakeSource, fake_server, serving
from tests.unit.api.talking import REQUEST_TIMEOUT_S, connected, get, request, send_raw
from tests.unit.http_server.idle_clients import IDLE_MS, NEVER_MS, advance_loop_clock, open_idle_connections

CLOSE = "Connection: close\r\n"


@asynccontextmanager
async def sole_client(path: Path, limits: HttpServerLimits | None = None):
    """Run a server, and yield the reader and writer of a connection to it."""
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, limits=limits), connected(path) as streams:
        yield streams


async def test_pipelined_requests_are_answered_in_order(path: Path) -> None:
    """Keep-alive is the default in HTTP/1.1."""
    async with serving(path):
        three = request("/leader") + request("/livez") + request("/v1/elections/nope", headers=CLOSE)
        answers = await send_raw(path, three)
    statuses = [line for line in answers.splitlines() if line.startswith(b"HTTP/1.1")]
    assert statuses == [b"HTTP/1.1 200 OK", b"HTTP/1.1 200 OK", b"HTTP/1.1 404 Not Found"]


async def test_pipelined_flood_is_fully_served_without_blocking_others(path: Path) -> None:
    """Another client gets its response long before the flood is finished."""
    async with serving(path):
        flood = asyncio.ensure_future(
            send_raw(path, request("/livez") * 5000 + request("/livez", headers=CLOSE))
        )
        assert (await get(path, "/leader")).startswith(b"HTTP/1.1 200 OK")
        assert not flood.done()
        assert (await flood).count(b"HTTP/1.1 200 OK") == 5001


async def test_head_response_has_get_headers_and_no_body(path: Path) -> None:
    """Content-Length is that of the GET body."""
    async with serving(path):
        head, whole = await get(path, "/leader", "HEAD"), await get(path, "/leader")
    assert whole.startswith(head)
    assert head.endswith(b"\r\n\r\n")
    assert b"Leader-Remaining-Ms: 8000" in head


@pytest.mark.parametrize("headers", ["", CLOSE, "X-Not: plain\r\n"])
async def test_leader_request_waits_until_restarted_agent_has_resumed(path: Path, headers: str) -> None:
    """The agent may still lead, so it answers neither yes nor no. Other routes respond meanwhile."""
    source = FakeSource(leads=False, resumed=asyncio.Event())
    follows = b"" if headers == CLOSE else request("/leader", headers=CLOSE)
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, source), connected(path) as (reader, writer):
        writer.write(request("/leader", headers=headers) + follows)
        # The server reads the earlier request first. If it did not wait, it would now respond with 503.
        assert (await get(path, "/livez")).startswith(b"HTTP/1.1 200 OK")
        source.leads = True
        source.resumed.set()
        assert (await reader.read()).count(b"HTTP/1.1 200 OK") == 1 + bool(follows)


async def test_request_sent_byte_by_byte_is_served(path: Path) -> None:
    """A byte stream may be split anywhere."""
    async with sole_client(path) as (reader, writer):
        for byte in request("/leader", headers=CLOSE):
            writer.write(bytes([byte]))
            await asyncio.sleep(0)
        assert (await reader.read()).startswith(b"HTTP/1.1 200 OK")


@pytest.mark.parametrize("target", ["/v1/pause", "/v1/elections/default/step-down", "/v1/jobs/report/claim"])
async def test_post_with_origin_header_gets_403(path: Path, target: str) -> None:
    """If the socket is forwarded, a web page can send requests from the administrator's browser."""
    async with serving(path):
        for origin in ("https://example.com", "null"):
            headers = f"Origin: {origin}\r\nContent-Length: 2\r\n{CLOSE}"
            answer = await send_raw(path, request(target, "POST", headers) + b"{}")
            assert answer.startswith(b"HTTP/1.1 403 ")
            assert b"a web page may not make changes" in answer
            assert (await send_raw(path, request("/leader", headers=headers) + b"{}")).startswith(
                b"HTTP/1.1 200 "
            )


@pytest.mark.parametrize(
    ("sent", "status"),
    [
        (b"hello\r\n\r\n", 400),
        (b"GET /leader HTTP/1.1\r\n\r\n", 400),
        (b"GET /leader HTTP/1.1\r\nHost: a\r\nContent-Length: -1\r\n\r\n", 400),
        (b"GET /leader HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\n", 400),
        (b"POST /leader HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", 400),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", 400),
        (request("/leader", headers=f"X: {'x' * 20_000}\r\n"), 431),
        (request("/leader", headers="X: y\r\n" * 5_000), 431),
        (request("/" + "x" * 20_000), 431),
        (request("/leader", "POST", "Content-Length: 20000\r\n") + b"x" * 20_000, 413),
        (request("/leader", "POST", "Content-Length: 99999999999\r\n") + b"x" * 900_000, 413),
        (request("/leader", "HEAD", "Content-Length: 20000\r\n") + b"x" * 20_000, 413),
        (request("/leader", "POST", f"Content-Length: 2\r\n{CLOSE}") + b"{}", 405),
        (request("/leader", "POST", f"Expect: 100-continue\r\nContent-Length: 2\r\n{CLOSE}") + b"{}", 100),
        (request("/leader", "CONNECT", CLOSE), 405),
        (request("/leader", "GET", f"Upgrade: websocket\r\n{CLOSE}"), 200),
    ],
)
async def test_malformed_or_unusual_request_gets_status_and_is_closed(
    path: Path, sent: bytes, status: int
) -> None:
    """An error is one message in JSON, and the next client is unaffected."""
    async with serving(path):
        answer = await send_raw(path, sent)
        assert answer.startswith(f"HTTP/1.1 {status} ".encode()), answer
        assert b"Traceback" not in answer
        assert (await get(path, "/leader")).startswith(b"HTTP/1.1 200 OK")


async def test_client_that_keeps_sending_after_error_is_disconnected(path: Path) -> None:
    """Discarded input has a limit too."""
    async with sole_client(path, HttpServerLimits(discard_bytes=100_000)) as (_, writer):
        writer.write(b"hello\r\n\r\n")
        with pytest.raises(ConnectionError):
            while True:
                writer.write(b"x" * 65_536)
                await writer.drain()


@given(
    sent=st.lists(
        st.binary(max_size=300) | st.sampled_from([b"\r\n", b"GET ", b"/leader", request("/leader")])
    )
)
@settings(max_examples=40, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
def test_arbitrary_bytes_do_not_break_server(path: Path, sent: list[bytes]) -> None:
    """They get an HTTP response or none, however they are split, and the next client is served."""

    async def scenario() -> None:
        received = b""
        async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path):
            async with connected(path) as (reader, writer):
                with suppress(ConnectionError):
                    for piece in sent:
                        writer.write(piece)
                        await asyncio.sleep(0)
                    writer.write_eof()
                    received = await reader.read()
            assert not received or received.startswith(b"HTTP/1.1 ")
            assert (await get(path, "/leader")).startswith(b"HTTP/1.1 200 OK")

    asyncio.run(scenario())


async def test_idle_connection_is_closed_after_timeout(path: Path) -> None:
    """It must not hold a slot forever."""
    async with sole_client(path, HttpServerLimits(idle_ms=100)) as (reader, _):
        assert await reader.read() == b""


async def test_slow_sender_is_closed_after_idle_timeout(path: Path) -> None:
    """The timeout runs from the last complete request, not from the last byte."""
    async with sole_client(path, HttpServerLimits(idle_ms=100)) as (reader, writer):
        while not (reader.at_eof() or writer.is_closing()):  # whichever is seen first
            writer.write(b"G")
            with suppress(TimeoutError, ConnectionError):
                await asyncio.wait_for(reader.read(1), 0.01)


async def test_full_server_queues_new_clients_and_evicts_longest_idle(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With four slots that idle clients hold, all forty requests are served."""
    limits = HttpServerLimits(connections=4, evictable_ms=IDLE_MS, idle_ms=NEVER_MS)
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, limits=limits), AsyncExitStack() as stack:
        idle = await open_idle_connections(lambda: stack.enter_async_context(connected(path)), 4)
        requests = [asyncio.create_task(get(path, "/leader")) for _ in range(40)]
        await throughout(lambda: not any(task.done() for task in requests), 0.1)
        advance_loop_clock(monkeypatch, IDLE_MS)
        assert all(response.startswith(b"HTTP/1.1 200 OK") for response in await asyncio.gather(*requests))
        oldest_reader, _ = idle[0]
        assert await oldest_reader.read() == b""


async def test_client_that_never_reads_is_closed_after_timeout(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its requests stay unread until it reads the responses. Other clients are served meanwhile."""
    limits = HttpServerLimits(idle_ms=IDLE_MS, stream_bytes=4096)
    async with serving(path, limits=limits), connected(path) as (_, writer):
        writer.transport.pause_reading()
        writer.write(request("/v1/status") * 20_000)
        assert (await get(path, "/leader")).startswith(b"HTTP/1.1 200 OK")

        def is_closed_after_timeout() -> bool:
            advance_loop_clock(monkeypatch, IDLE_MS)  # repeatedly, since each response restarts the timeout
            return writer.transport.is_closing()

        await eventually(is_closed_after_timeout)


class EventSubscriber:
    """A client that reads an event stream."""

    def __init__(self, reader: asyncio.StreamReader) -> None:
        self.reader = reader
        self.http = h11.Connection(h11.CLIENT)
        self.text = b""

    async def next(self) -> dict[str, Any]:
        """Return the next event, or one called `end` at the end of the response."""
        while b"\n" not in self.text:
            match self.http.next_event():
                case h11.NEED_DATA:
                    self.http.receive_data(await self.reader.read(65536))
                case h11.Data(data=data):
                    self.text += data
                case h11.EndOfMessage() | h11.ConnectionClosed():
                    return {"event": "end"}
        line, _, self.text = self.text.partition(b"\n")
        event: dict[str, Any] = json.loads(line)
        return event


@asynccontextmanager
async def subscribed(path: Path, target: str = "/v1/events") -> AsyncIterator[EventSubscriber]:
    """Yield a client that has requested the event stream, or another stream."""
    async with connected(path) as (reader, writer):
        subscriber = EventSubscriber(reader)
        head = subscriber.http.send(h11.Request(method="GET", target=target, headers=[("Host", "leader")]))
        subscriber.http.send(h11.EndOfMessage())
        assert head is not None
        writer.write(head)
        yield subscriber


async def test_event_stream_sends_snapshot_then_each_change(path: Path) -> None:
    """Every subscriber gets all events in order."""
    source = FakeSource()
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, source), AsyncExitStack() as stack:
        subscribers = [await stack.enter_async_context(subscribed(path)) for _ in range(3)]
        for subscriber in subscribers:
            first = await subscriber.next()
            assert (first["event"], first["status"]["node"]) == ("snapshot", "web-1")
        for term in (1, 2):
            source.publish({"event": "gained", "election": "default", "term": term})
        for subscriber in subscribers:
            assert [(await subscriber.next())["term"] for _ in range(2)] == [1, 2]


async def test_subscribers_get_ended_event_on_shutdown(path: Path) -> None:
    """The response is complete, so it cannot be mistaken for a lost connection."""
    source = FakeSource()
    async with asyncio.timeout(REQUEST_TIMEOUT_S), AsyncExitStack() as stack:
        async with serving(path, source):
            subscriber = await stack.enter_async_context(subscribed(path))
            await subscriber.next()
        assert [(await subscriber.next())["event"] for _ in range(2)] == ["ended", "end"]
    assert not source.listeners


async def test_slow_subscriber_is_disconnected_with_dropped_event(path: Path) -> None:
    """Its buffer is limited, and another subscriber misses nothing."""
    source, limits = FakeSource(), HttpServerLimits(stream_bytes=50_000)
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, source, limits), subscribed(path) as slow:
        assert (await slow.next())["event"] == "snapshot"
        async with subscribed(path) as good:
            await good.next()
            for number in range(300):
                source.publish({"event": "gained", "number": number, "filler": "x" * 5_000})
                assert (await good.next())["number"] == number
        events = [await slow.next()]
        while events[-1]["event"] != "end":
            events.append(await slow.next())
        assert len(events) < 200
        assert events[-2]["event"] == "dropped"


async def test_subscriber_over_limit_gets_503_until_slot_is_free(path: Path) -> None:
    """The 503 has no leadership headers."""
    limits = HttpServerLimits(streams=1)
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, limits=limits):
        async with subscribed(path) as first:
            await first.next()
            refused = await get(path, "/v1/events")
            assert refused.startswith(b"HTTP/1.1 503")
            assert b"Leader-" not in refused
        accepted = False
        while not accepted:
            async with subscribed(path) as second:
                accepted = (await second.next()).get("event") == "snapshot"


async def test_guard_stream_gets_stop_event_and_unregisters_on_close(path: Path) -> None:
    """`leader run` keeps such a stream open. The server notices the close immediately."""
    source = FakeSource()
    async with asyncio.timeout(REQUEST_TIMEOUT_S), serving(path, source):
        async with subscribed(path, "/v1/elections/reports/guard") as guard:
            assert await guard.next() == {
                "event": "guarding",
                "cluster": "prod",
                "node": "web-1",
                "lease_ms": 10_000,
            }
            (listener,) = source.guards["reports"]
            listener({"event": "ends", "term": 7})
            assert await guard.next() == {"event": "ends", "term": 7}
        while source.guards["reports"]:  # noqa: ASYNC110 - the server notices in a later loop iteration
            await asyncio.sleep(0)
        assert (await get(path, "/v1/elections/nope/guard")).startswith(b"HTTP/1.1 404")


async def test_head_request_for_events_returns_immediately(path: Path) -> None:
    """A health check does not become a subscriber."""
    async with serving(path):
        assert (await get(path, "/v1/events", "HEAD")).endswith(b"\r\n\r\n")


async def test_closed_server_leaves_socket_listening_for_successor(path: Path) -> None:
    """A client that connects between two processes waits in the backlog for the next one."""
    listening = bind_socket(path)
    first = fake_server(FakeSource(leads=False))
    first.serve(listening)
    await first.close()
    between = asyncio.ensure_future(get(path, "/leader"))
    await asyncio.sleep(0)
    second = fake_server(FakeSource())
    second.serve(listening)
    assert (await between).startswith(b"HTTP/1.1 200 OK")
    await second.close()
    listening.close()


async def test_long_idle_connection_does_not_delay_shutdown(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its time for a last request is already over, and other clients wait for the next process."""
    loop = asyncio.get_running_loop()
    monkeypatch.setattr(listener, "LAST_REQUEST_TIMEOUT_S", 1000.0)
    listening = bind_socket(path)
    server = fake_server(FakeSource(), HttpServerLimits(idle_ms=10**9))
    server.serve(listening)
    async with connected(path) as (reader, _):
        await get(path, "/livez")  # earlier connections are accepted by now
        monkeypatch.setattr(loop, "time", lambda now=loop.time: now() + 2000)
        async with asyncio.timeout(REQUEST_TIMEOUT_S):
            await server.close()
            assert await reader.read() == b""
    listening.close()


async def test_subscribers_stay_connected_during_drain(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """This includes guards: a handover that begins during the drain still waits for their jobs."""
    monkeypatch.setattr(listener, "LAST_REQUEST_TIMEOUT_S", 0.1)
    listening, source = bind_socket(path), FakeSource()
    server = fake_server(source)
    server.serve(listening)
    async with (
        asyncio.timeout(REQUEST_TIMEOUT_S),
        subscribed(path) as subscriber,
        connected(path) as (reader, _),
    ):
        await subscriber.next()
        await get(path, "/livez")  # earlier connections are accepted by now
        await server.drain()
        assert await reader.read() == b""
        source.publish({"event": "gained"})
        assert (await subscriber.next())["event"] == "gained"
        await server.close()
        assert (await subscriber.next())["event"] == "ended"
    listening.close()


async def test_stuck_subscriber_does_not_delay_shutdown(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """No lease is renewed while the final event is sent."""
    listening, source = bind_socket(path), FakeSource()
    server = fake_server(source)
    server.serve(listening)
    async with asyncio.timeout(REQUEST_TIMEOUT_S):
        with socket.socket(socket.AF_UNIX) as stuck:
            stuck.connect(str(path))
            stuck.sendall(request("/v1/events"))
            while not source.listeners:  # noqa: ASYNC110 - the server notices in a later loop iteration
                await asyncio.sleep(0)
            await server.drain()
            monkeypatch.setattr(listener, "LAST_REQUEST_TIMEOUT_S", 1000.0)
            for _ in range(40):
                source.publish({"event": "gained", "filler": "x" * 5_000})
            await server.close()
    listening.close()
