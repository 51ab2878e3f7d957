"""A fake agent in a thread, for a `leader run` that is a real process."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.support.fake_server import fake_unix_server

OK = b"HTTP/1.1 200 OK\r\n\r\n"
REGISTERED = OK + b'{"event": "registered", "lease_ms": 600000, "lock_directory": "private"}\n'
GUARDING = OK + b'{"event": "guarding", "cluster": "prod", "node": "a", "lease_ms": 600000}\n'
LEADING = b"HTTP/1.1 200 OK\r\nLeader-Term: 7\r\nLeader-Remaining-Ms: 500000\r\n\r\n"
FOLLOWING = b"HTTP/1.1 503 Service Unavailable\r\nLeader-Remaining-Ms: 0\r\n\r\n"


class ThreadedAgent:
    """Sends fixed responses, and keeps each stream open."""

    def __init__(self) -> None:
        self.registration_response, self.guard_response, self.query_response = REGISTERED, GUARDING, LEADING
        self.event_during_query = b""
        self.queries = 0
        self.registrations: list[socket.socket] = []
        self.guards: list[socket.socket] = []

    def __call__(self, connection: socket.socket) -> None:
        request = connection.recv(65536)
        with suppress(OSError):  # the client has given up or exited
            if b"/register-service" in request:
                self.registrations.append(connection.dup())
                connection.sendall(self.registration_response)
            elif b"/guard" in request:
                self.guards.append(connection.dup())
                connection.sendall(self.guard_response)
            else:
                self.queries += 1
                for registration in self.registrations[-1:]:
                    registration.sendall(self.event_during_query)
                connection.sendall(self.query_response)


@contextmanager
def threaded_agent(path: Path) -> Iterator[ThreadedAgent]:
    """Serve a fake agent that leads."""
    agent = ThreadedAgent()
    with fake_unix_server(path, agent):
        yield agent
    for stream in (*agent.registrations, *agent.guards):
        stream.close()
