"""An HTTP server that records notifications, and the alert delays of real agents."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.ports import serving

BATCH_DELAY_S = 80
"""Longer than a real agent holds a new alert back, so that others can share its notification."""
ALERT_TIMEOUT_S = 180
"""How long to wait for a notification from a real agent."""
WITHOUT_LONG_ALERT_DELAYS = """
from leader.alerts import timers
from leader.problems.kinds import PROPERTIES
for key, properties in PROPERTIES.items():
    if (properties.delay_minutes or 0) > 1:
        PROPERTIES[key] = properties._replace(delay_minutes=0.2)
timers.LATE_START_MINUTES = 0.2
from leader.__main__ import main
main()
"""
"""The `leader` program with 12 s in place of the alert delays of 5 and 10 minutes.

It is only for tests with a released version, which cannot run in virtual time.
"""


class Receiver:
    """The received notifications, in order. Unless `status` is 200, they are rejected and not stored."""

    def __init__(self) -> None:
        self.url = ""
        self.status = 200
        self.response = b""
        self.heard: list[str] = []
        self.kinds: list[str] = []
        self.titles: list[str] = []

    def take(self, body: str, kind: str) -> int:
        """Store or reject one notification, and return the HTTP status."""
        if self.status == 200:
            # Tests poll `heard`, so it is updated last.
            self.kinds.append(kind)
            self.heard.append(body)
        return self.status


@contextmanager
def receiver(tls: ssl.SSLContext | None = None) -> Iterator[Receiver]:
    """Run a receiver on loopback. With `tls` it is also an HTTPS proxy that answers every request itself."""
    found = Receiver()

    class Handler(BaseHTTPRequestHandler):
        def do_CONNECT(self) -> None:
            self.send_response(200)
            self.end_headers()
            with tls.wrap_socket(self.connection.dup(), server_side=True) as tunnel:
                Handler(tunnel, self.client_address, self.server)

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            found.titles += self.headers.get_all("Title", ())
            self.send_response(found.take(body, self.headers["Content-Type"]))
            self.send_header("Content-Length", str(len(found.response)))
            self.end_headers()
            self.wfile.write(found.response)

        def do_GET(self) -> None:
            self.send_response(found.take(self.path, ""))
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            """Suppress request logging."""

    with serving(ThreadingHTTPServer(("127.0.0.1", 0), Handler)) as port:
        found.url = f"http://127.0.0.1:{port}"
        yield found
