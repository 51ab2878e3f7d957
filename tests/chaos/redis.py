"""A minimal Redis client for the lab, which can connect before a fault in order to end it later."""

import socket
from typing import BinaryIO, Self

TIMEOUT_S = 5.0


class RedisErrorReply(Exception):
    """An error reply, with the server's message."""


class Connection:
    """A synchronous Redis connection."""

    def __init__(self, path: str) -> None:
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(TIMEOUT_S)
        self._socket.connect(path)
        self._stream: BinaryIO = self._socket.makefile("rb")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._stream.close()
        self._socket.close()

    def send(self, *words: str) -> None:
        """Send a command without reading its reply."""
        parts = (word.encode() for word in words)
        request = b"".join(b"$%d\r\n%s\r\n" % (len(part), part) for part in parts)
        self._socket.sendall(b"*%d\r\n" % len(words) + request)

    def receive(self) -> str:
        """Read one non-array reply.

        Raises:
            RedisErrorReply: the server rejected the command.
            OSError: the connection closed or timed out.
        """
        line = self._stream.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionResetError
        kind, rest = line[:1], line[1:-2].decode(errors="replace")
        if kind == b"-":
            raise RedisErrorReply(rest)
        if kind == b"$" and rest != "-1":
            return self._stream.read(int(rest) + 2)[:-2].decode(errors="replace")
        return rest

    def ask(self, *words: str) -> str:
        """Send a command and return its reply.

        Raises:
            RedisErrorReply, OSError: as for `receive`.
        """
        self.send(*words)
        return self.receive()
