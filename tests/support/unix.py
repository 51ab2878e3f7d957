"""The agent's API as any client of HTTP sees it, headers and all, by the standard library's own."""

import socket
from http.client import HTTPConnection

from leader.clock import now_ns
from leader.fastpath import connect, remaining_timeout_s


class UnixConnection(HTTPConnection):
    """A connection to the agent's socket, which gives up at that moment."""

    def __init__(self, path: str, deadline_ns: int) -> None:
        super().__init__("leader")
        self._path = path
        self._deadline_ns = deadline_ns

    def connect(self) -> None:
        """Connect to the agent, however full its backlog is."""
        assert now_ns() < self._deadline_ns
        self.sock = socket.socket(socket.AF_UNIX)
        connect(self.sock, self._path, self._deadline_ns)
        self.sock.settimeout(remaining_timeout_s(self._deadline_ns))
