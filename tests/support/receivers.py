"""An HTTP server that records notifications, and agents with shortened alert delays."""

import ssl
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from leader.alerts.notifications import NOTIFICATION_TIMEOUT_S
from tests.support.agents import Cluster, Node

SHORT_DELAYS_SCRIPT = """
import signal
from leader import __version__
if __version__.startswith("0.2."):  # the release in tests of mixed clusters
    from leader.agent import alert_service as service, notifications
    from leader.protocol import alert_engine as engine, notification_policy
else:
    from leader.alerts import engine, notification_policy, notifications, service
engine.BOOT_MINUTES = {boot_minutes}
notifications.NOTIFICATION_TIMEOUT_S = {timeout_s}

def shorten_minute(*_):
    notification_policy.MINUTE_MS = {minute_ms}

if {waits_for_signal}:
    # The agent computes its check interval once, from the real minute.
    service.CHECKS_PER_MINUTE *= notification_policy.MINUTE_MS // {minute_ms}
    signal.signal(signal.SIGUSR1, shorten_minute)
else:
    shorten_minute()
from leader.__main__ import main
main()
"""

ALERT_TIMEOUT_S = 180
"""How long to wait for a notification from a real agent, which holds it back for 60 to 75 s."""
WITHOUT_LONG_ALERT_DELAYS = """
from leader.alerts.engine import ALERT_DELAY_MINUTES
ALERT_DELAY_MINUTES.update({kind: 0.2 for kind, minutes in ALERT_DELAY_MINUTES.items() if minutes > 1})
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
        self.required_text = ""
        """A notification that lacks this text is rejected with status 500."""
        self.response = b""
        self.refused = 0
        self.heard: list[str] = []
        self.kinds: list[str] = []

    def take(self, body: str, kind: str) -> int:
        """Store or reject one notification, and return the HTTP status."""
        status = self.status if self.required_text in body else 500
        if status == 200:
            # Tests poll `heard`, so it is updated last.
            self.kinds.append(kind)
            self.heard.append(body)
        else:
            self.refused += 1
        return status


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

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        found.url = f"http://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05})
        thread.start()
        try:
            yield found
        finally:
            server.shutdown()
            thread.join()


def program_with_short_minutes(
    minute_s: float = 1,
    *,
    reports_outages: bool = False,
    timeout_s: int = NOTIFICATION_TIMEOUT_S,
    waits_for_signal: bool = False,
) -> tuple[str, ...]:
    """Return a `leader` command with shortened alert delays. At that pace even a first election is an outage.

    `timeout_s` limits each alert command. With `waits_for_signal`, the real delays apply until SIGUSR1.
    """
    code = SHORT_DELAYS_SCRIPT.format(
        minute_ms=int(minute_s * 1000),
        boot_minutes=0 if reports_outages else 10**12,
        timeout_s=timeout_s,
        waits_for_signal=waits_for_signal,
    )
    return sys.executable, "-c", code


def start_with_short_minutes(node: Node, minute_s: float = 1, **options: Any) -> None:
    """Start an agent with shortened alert delays; see `program_with_short_minutes` for the options."""
    node.program, usual = program_with_short_minutes(minute_s, **options), node.program
    try:
        node.start()
    finally:
        node.program = usual


@contextmanager
def short_alert_delays(cluster: Cluster, minute_s: float = 1, **options: Any) -> Iterator[Node]:
    """Run the cluster's agents with shortened alert delays, and yield the leader."""
    for node in cluster.nodes.values():
        start_with_short_minutes(node, minute_s, **options)
    try:
        yield cluster.settle()
    finally:
        cluster.__exit__()
