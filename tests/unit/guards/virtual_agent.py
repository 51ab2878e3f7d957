"""An agent for guards in virtual time. Its response is already in the socket when `connect` returns."""

import json
import os
import select
import socket
from contextlib import suppress
from functools import partial

import pytest

from leader import fastpath
from leader.api import guard
from leader.guards import service_registration
from tests.unit.guards.virtual_clock import VirtualClock

LEASE_MS = 10_000


def json_line(**fields: object) -> bytes:
    """Encode one line of a stream."""
    return json.dumps(fields).encode() + b"\n"


def response(status: int, **fields: object) -> bytes:
    """Encode a response whose body starts with one line."""
    return b"HTTP/1.1 %d Status\r\n\r\n" % status + json_line(**fields)


GUARDING = response(200, event="guarding", cluster="prod", node="a", lease_ms=LEASE_MS)
REGISTERED = response(200, event="registered", lease_ms=LEASE_MS, lock_directory="private")


class AgentConnection:
    """The agent's end of a connection."""

    def __init__(self, end: socket.socket, seconds: float) -> None:
        self.socket = end
        self.seconds = seconds
        """When the client connected."""

    @property
    def request(self) -> bytes:
        """The client's request."""
        return self.socket.recv(65536, socket.MSG_PEEK | socket.MSG_DONTWAIT)

    @property
    def is_open(self) -> bool:
        """Whether neither side has hung up."""
        poll = select.poll()
        poll.register(self.socket, select.POLLRDHUP)
        return not poll.poll(0)

    def send(self, data: bytes) -> None:
        """Send data, unless the client has gone."""
        with suppress(BrokenPipeError):
            self.socket.sendall(data)

    def hang_up(self) -> None:
        """End the connection."""
        self.socket.shutdown(socket.SHUT_RDWR)


class VirtualAgent:
    """Leads with term 7, until a test changes its attributes."""

    def __init__(self, clock: VirtualClock, monkeypatch: pytest.MonkeyPatch) -> None:
        self.term = 7
        """0 on a follower."""
        self.remaining_ms = LEASE_MS
        self.has_election = True
        self.is_down = self.is_hung = False
        self.guard_response, self.registration_response = GUARDING, REGISTERED
        self.on_guard = lambda: None
        self.queries: list[float] = []
        """The time of each query, answered or not."""
        self.guards: list[AgentConnection] = []
        self.registrations: list[AgentConnection] = []
        self._last_query: list[AgentConnection] = []
        self._clock = clock
        for module, serve in (
            (fastpath, self._query),
            (guard, self._guard),
            (service_registration, self._register),
        ):
            monkeypatch.setattr(module, "connect", partial(self._connect, serve))

    @property
    def has_guard(self) -> bool:
        """Whether a hand-over would wait for a job."""
        return any(connection.is_open for connection in self.guards)

    def tell_guard(self, event: str) -> None:
        """Send an event to the latest guard."""
        self.guards[-1].send(json_line(event=event))

    def tell_service(self, event: str) -> None:
        """Send an event to the latest registration."""
        self.registrations[-1].send(json_line(event=event))

    def gain_leadership(self) -> None:
        """Lead with term 8, and announce it."""
        self.term = 8
        self.tell_service("gained")

    def restart(self, down_s: float) -> None:
        """End all connections, and refuse new ones for a while."""
        self.is_down = True
        for connection in (*self.guards, *self.registrations):
            connection.hang_up()
        self._clock.after(down_s, setattr, self, "is_down", False)

    def close(self) -> None:
        """Close all sockets."""
        for connection in (*self.guards, *self.registrations, *self._last_query):
            connection.socket.close()

    def _connect(self, serve, client: socket.socket, _path: str, deadline_ns: int) -> None:
        fastpath.remaining_timeout_s(deadline_ns)  # raises TimeoutError, like the real function
        if serve == self._query:
            self.queries.append(self._clock.seconds)
        if self.is_down:
            raise ConnectionRefusedError
        if self.is_hung:
            self._clock.wait(deadline_ns)
            raise TimeoutError
        ours, theirs = socket.socketpair()
        with theirs:
            os.dup2(theirs.fileno(), client.fileno(), inheritable=False)
        client.settimeout(1)
        ours.sendall(serve(AgentConnection(ours, self._clock.seconds)))

    def _query(self, connection: AgentConnection) -> bytes:
        while self._last_query:
            self._last_query.pop().socket.close()
        self._last_query.append(connection)
        if not self.has_election:
            return b"HTTP/1.1 404 Not Found\r\nLeader-Elections: other\r\n\r\n"
        head = b"HTTP/1.1 %d Status\r\nLeader-Term: %d\r\nLeader-Remaining-Ms: %d\r\n\r\n"
        return head % ((200, self.term, self.remaining_ms) if self.term else (503, 0, 0))

    def _guard(self, connection: AgentConnection) -> bytes:
        self.guards.append(connection)
        self.on_guard()
        return self.guard_response

    def _register(self, connection: AgentConnection) -> bytes:
        self.registrations.append(connection)
        return self.registration_response
