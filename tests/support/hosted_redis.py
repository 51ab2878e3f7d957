"""A proxy that makes a real Redis server restrict `INFO`, as hosted services document it.

    python -m tests.support.hosted_redis HOST PORT REDIS_PORT RESTRICTION

RESTRICTION is `no-info-in-scripts`, `no-replication`, `zero-run-id`, or the name of a field to leave out.
"""

import socket
import sys
import threading
from contextlib import suppress
from hashlib import sha1
from socketserver import StreamRequestHandler, ThreadingTCPServer

from redis import Connection

NO_INFO_IN_SCRIPTS = "no-info-in-scripts"
REPLIES = {
    NO_INFO_IN_SCRIPTS: "{err = 'ERR This Redis command is not allowed from script'}",
    "no-replication": "(info:gsub('# Replication[^#]*', ''))",
    "zero-run-id": "(info:gsub('run_id:%x+', 'run_id:0'))",
}
"""Lua expressions for the restricted reply, given the real one."""
PRELUDE = """
local function restricted(command, ...)
  local info = redis.pcall(command, ...)
  if command ~= 'INFO' then return info end
  return REPLY
end
local redis = {pcall = restricted, call = redis.call, sha1hex = redis.sha1hex}
"""


class HostedRedis(ThreadingTCPServer):
    """Rewrites the requests, and forwards the replies unchanged."""

    allow_reuse_address = daemon_threads = True

    def __init__(self, host: str, port: int, redis_port: int, restriction: str) -> None:
        super().__init__((host, port), Relay)
        self.redis_port = redis_port
        self._restriction = restriction
        reply = REPLIES.get(restriction, f"(info:gsub('{restriction}:%w+%s+', ''))")
        self._prelude = PRELUDE.replace("REPLY", reply).encode()
        self._digests: dict[bytes, bytes] = {}

    def rewrite(self, request: list[bytes]) -> list[bytes]:
        match request:
            case [b"SCRIPT", b"LOAD", script]:
                self._digests[_digest(script)] = _digest(self._prelude + script)
                return [b"SCRIPT", b"LOAD", self._prelude + script]
            case [b"EVALSHA", digest, *rest]:
                return [b"EVALSHA", self._digests.get(digest, digest), *rest]
            case [b"INFO", *sections] if self._restriction != NO_INFO_IN_SCRIPTS:
                return [b"EVAL", self._prelude + b"return restricted('INFO', unpack(ARGV))", b"0", *sections]
        return request


class Relay(StreamRequestHandler):
    """One client's connection.

    Like Redis and its clients, it turns off Nagle's algorithm. It forwards a pipeline command by command, so
    the second would wait 40 ms for a delayed ACK. That is a fifth of the request timeout at a 2 s lease.
    """

    disable_nagle_algorithm = True

    def handle(self) -> None:
        pack = Connection().pack_command
        with socket.create_connection(("127.0.0.1", self.server.redis_port)) as upstream, suppress(OSError):
            upstream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._forward_replies, args=[upstream], daemon=True).start()
            for header in self.rfile:
                request = [self._read_argument() for _ in range(int(header[1:]))]
                upstream.sendall(b"".join(pack(*self.server.rewrite(request))))
            upstream.shutdown(socket.SHUT_RDWR)

    def _read_argument(self) -> bytes:
        argument = self.rfile.read(int(self.rfile.readline()[1:]))
        self.rfile.readline()
        return argument

    def _forward_replies(self, upstream: socket.socket) -> None:
        with suppress(OSError):
            while data := upstream.recv(65_536):
                self.request.sendall(data)


def _digest(script: bytes) -> bytes:
    return sha1(script, usedforsecurity=False).hexdigest().encode()


if __name__ == "__main__":
    HostedRedis(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), sys.argv[4]).serve_forever()
