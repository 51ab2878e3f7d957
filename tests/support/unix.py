"""Raw HTTP access to the agent's API, including headers, through the standard library's client."""

import socket
from http.client import HTTPConnection

from leader.base.clock import now_ns
from leader.fastpath import connect, remaining_timeout_s


class UnixConnection(HTTPConnection):
    """An HTTP connection to the agent's Unix socket, with a deadline."""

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
