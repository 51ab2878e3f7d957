"""A Redlock agent that replaces `leader agent` in the lab, with the same configuration, servers and lease.

It contends for a pottery lock and serves the same request on the same socket: while it holds the lock, `HEAD
/leader` returns 200 and the remaining milliseconds. Redlock has no terms, so the reported term is the
leadership's start time, used only as an identifier. Other features are matched where Redlock has an
equivalent: SIGTERM and a step-down request release the lock. SIGHUP, after which `leader agent` resumes its
leases, changes nothing.

    python -m tests.chaos.peer agent --config FILE
"""

import json
import os
import signal
import sys
import threading
import tomllib
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingUnixStreamServer

from leader.base.durations import parse_duration_ms
from tests.chaos.peer_lock import RedlockContender


class Server(ThreadingUnixStreamServer):
    """An HTTP server on the agent's socket, with one thread per request."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, path: Path, node: str, lock: RedlockContender) -> None:
        self.node = node
        self.lock = lock
        path.unlink(missing_ok=True)
        super().__init__(str(path), Handler)


class Handler(BaseHTTPRequestHandler):
    """The handler of one HTTP request."""

    server: Server

    def handle(self) -> None:
        """Handle the request, ignoring disconnects caused by the lab's short timeouts."""
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        """Report whether this node is the leader, for any path."""
        body = self._answer()
        self.wfile.write(body)

    def do_HEAD(self) -> None:
        """Respond as to GET, without a body."""
        self._answer()

    def do_POST(self) -> None:
        """Step down, which is the only supported action."""
        self.server.lock.let_go()
        self.do_GET()

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - as in the base class
        """Suppress the access log, since probes are frequent."""

    def _answer(self) -> bytes:
        node = self.server.node
        number, remaining_ms = self.server.lock.leadership()
        leads = remaining_ms > 0
        content = {
            "election": "default",
            "node": node,
            "leader": leads,
            "term": number,
            "holder": node if leads else "",
            "remaining_ms": remaining_ms,
        }
        body = json.dumps(content).encode()
        self.send_response_only(200 if leads else 503)
        for name in ("remaining_ms", "term", "node", "holder"):
            self.send_header(f"Leader-{name.replace('_', '-').title()}", str(content[name]))
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        return body


def log_start() -> None:
    """Log the line that the lab expects from `leader agent` at startup and after SIGHUP."""
    print("agent starts", flush=True)  # noqa: T201 - log output


def main() -> None:
    """Serve, and contend until SIGTERM."""
    settings = tomllib.loads(Path(sys.argv[3]).read_text())
    directory = Path(os.environ["LEADER_RUNTIME_DIR"])
    quorum = settings["quorum"]
    lock = RedlockContender(quorum["instances"], parse_duration_ms(quorum["lease"]), directory / "releases")
    signal.signal(signal.SIGTERM, lambda *_: lock.end())
    signal.signal(signal.SIGHUP, lambda *_: log_start())
    server = Server(directory / "leader.sock", settings["node"]["name"], lock)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    log_start()
    lock.contend()


if __name__ == "__main__":
    main()
