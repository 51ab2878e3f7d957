"""One client's HTTP connection: h11 parses, this module enforces limits, and `routes` responds.

Any input leads to a response or a disconnect, never to an exception in the event loop. Input is processed a
few events at a time, taking turns with other clients.
"""

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable
from functools import cached_property
from typing import Protocol

import h11

from leader.server import probes
from leader.server.http import Request, Response, refusal, start_of_stream, whole
from leader.server.limits import Limits, Party, Turns
from leader.server.peers import Peer, peer
from leader.server.source import EventListener, Leave


class ConnectionOwner(Protocol):
    """The listener interface that a connection uses."""

    limits: Limits
    turns: Turns
    buffer: bytearray
    """Temporary receive buffer shared by all connections."""

    def opened(self, connection: "Connection") -> None:
        """Register a new, idle connection."""

    def closed(self, connection: "Connection") -> None:
        """Unregister a closed connection."""

    def answered(self, connection: "Connection") -> None:
        """Mark a connection as idle after a response."""

    def respond(self, request: Request) -> Response:
        """Return the response to a request."""

    def may_defer(self, connection: "Connection") -> bool:
        """Reserve a slot for a deferred response and mark the connection busy.

        Return False if none is free.
        """

    def may_stream(self, connection: "Connection") -> bool:
        """Reserve a slot for a streaming response; return False if none is free."""

    def unread(self, connection: "Connection", waiting_bytes: int) -> None:
        """Record how many response bytes the client has not yet read."""

    def streaming(self, connection: "Connection", joins: Callable[[EventListener], Leave]) -> None:
        """Subscribe a streaming connection to its events and mark it busy."""


class Connection(asyncio.BufferedProtocol):
    """The server side of one HTTP connection; `client_id` identifies the user or address behind it."""

    def __init__(self, host: ConnectionOwner, party: Party = None) -> None:
        self.party = party
        self._host = host
        self._limits = host.limits
        self._transport: asyncio.Transport
        self._request: h11.Request | None = None
        self._body = b""
        self.peer: Peer | None = None
        self._later: asyncio.Future[Response] | None = None
        self._discarded_bytes = 0
        self._discards = False
        self._waits = False
        self._is_queued = False
        self._has_answered = False
        self._retires = False
        self._is_plain = True
        """True until h11 has received data; only then may the probe parser be used."""
        self.streams = False

    @cached_property
    def _http(self) -> h11.Connection:
        """The h11 state machine, created lazily because probes do not need it."""
        return h11.Connection(h11.SERVER, max_incomplete_event_size=self._limits.header_bytes)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Limit the buffers, read the peer credentials and register with the listener."""
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        transport.set_write_buffer_limits(high=0)
        client = transport.get_extra_info("socket")
        with contextlib.suppress(OSError):
            client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self._limits.sent_bytes)
            self.peer = peer(client)
        self._host.opened(self)

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        """Cancel any deferred response and unregister from the listener."""
        self._waits = True
        if self._later is not None:
            self._later.cancel()
        self._host.closed(self)

    def get_buffer(self, sizehint: int) -> bytearray:  # noqa: ARG002 - asyncio's signature
        """Return the shared receive buffer, whose size limits each read."""
        return self._host.buffer

    def buffer_updated(self, nbytes: int) -> None:
        """Process received bytes, or discard them if no further request is accepted."""
        if self._discards or self._later is not None:
            self._discarded_bytes += nbytes
            if self._discarded_bytes > self._most_unasked:
                self.abort()
                return
        if self._discards:
            return
        self._take_in(bytes(memoryview(self._host.buffer)[:nbytes]))

    @property
    def _most_unasked(self) -> int:
        """The limit on unprocessed input, which is lower for buffered than for discarded bytes."""
        limits = self._limits
        return limits.discard_bytes if self._discards else limits.header_bytes + limits.body_bytes

    def _take_in(self, data: bytes) -> None:
        if self._is_plain and self._host.turns.goes_on() and self._answer_plainly(data):
            return
        self._is_plain = False
        self._http.receive_data(data)
        if self._later is None and not self._is_queued:
            self._advance()

    def eof_received(self) -> bool:
        """Let the transport close after it has sent the pending responses."""
        return False

    def pause_writing(self) -> None:
        """Stop processing requests until the client reads its responses."""
        if not self.streams:
            self._wait()
            self._host.unread(self, self.behind_bytes)

    def resume_writing(self) -> None:
        """Resume processing requests now that the client has read its responses."""
        if not self.streams:
            self._host.unread(self, 0)
            self._go_on()

    def send_line(self, data: bytes) -> None:
        """Send one line of a streaming response."""
        self._write(h11.Data(data))

    @property
    def is_gone(self) -> bool:
        """Whether the connection is closing or closed."""
        return self._transport.is_closing()

    @property
    def behind_bytes(self) -> int:
        """The number of bytes waiting in the write buffer."""
        return self._transport.get_write_buffer_size()

    @property
    def keeps_up(self) -> bool:
        """Whether the connection is streaming and its write buffer is empty."""
        return self.streams and not self.behind_bytes

    def finish(self, last: bytes) -> None:
        """End a stream with a final line, which the client can read until the idle timeout."""
        self._write(h11.Data(last))
        self._write(h11.EndOfMessage())
        self.streams = False
        self._host.answered(self)
        self.close()

    def retire(self) -> None:
        """Close the connection as soon as it has had at least one response."""
        self._retires = True
        if self._has_answered:
            self.close()

    def close(self) -> None:
        """Close the connection after flushing the write buffer."""
        self._waits = True
        self._transport.close()

    def abort(self) -> None:
        """Close the connection immediately."""
        self._waits = True
        self._transport.abort()

    def _answer_plainly(self, data: bytes) -> bool:
        """Respond to a probe without h11; return False for other requests and for deferred responses."""
        question = None if self._waits else probes.read(data)
        if question is None:
            return False
        response = self._host.respond(Request(question.method, question.target, b"", self.peer))
        if response.later is not None:
            return False
        self._transport.write(probes.write(question, response))
        self._has_answered = True
        self._host.answered(self)
        if question.closes or self._retires:
            self.close()
        return True

    def _advance(self) -> None:
        """Process a limited number of HTTP events within the time budget, and queue the rest."""
        try:
            for _ in range(self._limits.steps):
                if not self._host.turns.goes_on():
                    break
                if not self._may_step or not self._step():
                    return
        except h11.RemoteProtocolError as error:
            self._reject(error.error_status_hint, f"this is not a valid request: {error}")
            return
        if self._may_step:
            self._wait()
            self._is_queued = True
            self._host.turns.wait(self.party, self._go_on)

    @property
    def _may_step(self) -> bool:
        return not (self._waits or self._discards or self._transport.is_closing())

    def _step(self) -> bool:
        """Process one HTTP event; return whether more may be available."""
        match self._http.next_event():
            case h11.Request() as request:
                self._begin(request)
            case h11.Data(data=data):
                self._body += bytes(data)
                if len(self._body) > self._limits.body_bytes:
                    self._reject(413, f"the body is larger than {self._limits.body_bytes} bytes")
            case h11.EndOfMessage():
                self._answer()
            case _:
                return False
        return True

    def _begin(self, request: h11.Request) -> None:
        self._request = request
        self._body = b""
        size = len(request.target) + sum(len(n) + len(v) + 4 for n, v in request.headers)
        if size > self._limits.header_bytes:
            self._reject(431, f"the headers are larger than {self._limits.header_bytes} bytes")
        elif self._http.they_are_waiting_for_100_continue:
            self._write(h11.InformationalResponse(status_code=100, headers=[]))

    def _answer(self) -> None:
        assert self._request is not None
        method, target = self._request.method.decode("ascii"), self._request.target.decode("latin-1")
        is_of_page = any(name == b"origin" for name, _ in self._request.headers)
        response = self._host.respond(Request(method, target, self._body, self.peer, is_of_page))
        if response.later is not None and not self._host.may_defer(self):
            response = refusal(503, "too many clients are waiting: try again later")
        if response.joins is not None and not self._is_head and not self._host.may_stream(self):
            response = refusal(503, "too many clients are streaming: close one, or poll /v1/status")
        if response.later is not None:
            self._defer(response.later())
        elif response.joins is not None:
            self._stream(response)
            if not self.streams:
                self._end_answer()
        else:
            self._send(response)
            self._end_answer()

    @property
    def _is_head(self) -> bool:
        """Whether the current request uses the HEAD method."""
        return self._request is not None and self._request.method == b"HEAD"

    def _end_answer(self) -> None:
        """Prepare for the next request, or close the connection if none may follow."""
        self._has_answered = True
        self._host.answered(self)
        if self._retires or self._http.our_state is h11.MUST_CLOSE:
            self.close()
        else:
            self._request = None
            self._http.start_next_cycle()

    def _defer(self, answer: Awaitable[Response]) -> None:
        """Send a response once it is ready, reading meanwhile only to detect a disconnect."""
        self._waits = True
        self._later = asyncio.ensure_future(answer)
        self._later.add_done_callback(self._send_late)

    def _send_late(self, later: asyncio.Future[Response]) -> None:
        self._later = None
        self._discarded_bytes = 0
        if later.cancelled() or self._transport.is_closing():
            return
        error = later.exception()
        if error is not None:
            self._send(refusal(500, "a bug in leader: see the agent's log"))
            self.close()
            raise error
        self._waits = False
        self._send(later.result())  # pauses again if the client does not read
        self._end_answer()
        self._advance()

    def _stream(self, response: Response) -> None:
        self._write(start_of_stream(response))
        if self._is_head:
            self._write(h11.EndOfMessage())
            return
        self.streams = self._discards = True
        self._write(h11.Data(response.body))
        assert response.joins is not None
        self._host.streaming(self, response.joins)

    def _reject(self, status: int, sentence: str) -> None:
        """Send an error response, half-close the connection and discard further input.

        Closing at once would reset the connection before the client has read the error.
        """
        self._discards = True
        if self._http.our_state not in (h11.IDLE, h11.SEND_RESPONSE):
            self.abort()
            return
        self._send(refusal(status, sentence, (("Connection", "close"),)))
        if self._transport.can_write_eof():
            self._transport.write_eof()

    def _send(self, response: Response) -> None:
        self._transport.write(whole(self._http, response, with_body=not self._is_head))

    def _write(self, event: h11.Event) -> None:
        data = self._http.send(event)
        if data and not self._transport.is_closing():
            self._transport.write(data)

    def _wait(self) -> None:
        self._waits = True
        self._transport.pause_reading()

    def _go_on(self) -> None:
        self._is_queued = False
        if self._transport.is_closing():
            return
        self._waits = False
        self._transport.resume_reading()
        self._advance()
