"""The manual's recipes for PagerDuty and a proxy, as typed on a packaged node without a network.

The node resolves the names of PagerDuty and of the proxy to a mock on its own loopback interface.
"""

import json
import runpy
from collections.abc import Callable
from typing import Any

import pytest

from leader.problems.kinds import ALERTED_KINDS, ProblemKind
from tests.packaging.installed import lead
from tests.packaging.machine import SHARED, Machine
from tests.packaging.manual_sections import script_of
from tests.support.certificates import Authority
from tests.support.examples import example
from tests.support.polling import until
from tests.support.receivers import ALERT_TIMEOUT_S

pytestmark = [
    pytest.mark.xdist_group("packages-alert-recipes"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server"),
    pytest.mark.needs("apprise", "curl", "openssl"),
    pytest.mark.timeout(700),
]
KEY = "0123456789abcdef" * 2
MOCK = """
import json, ssl, threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("mock.pem", "mock.key")

class Handler(BaseHTTPRequestHandler):
    def do_CONNECT(self):
        self.send_response(200)
        self.end_headers()
        with tls.wrap_socket(self.connection.dup(), server_side=True) as tunnel:
            Handler(tunnel, self.client_address, self.server)

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status = int(Path("status").read_text())
        with open("requests", "a") as file:
            print(json.dumps({**body, "status": status, "proxied": self.server is proxy}), file=file)
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

proxy, direct = (HTTPServer(("127.0.0.1", port), Handler) for port in (3128, 443))
direct.socket = tls.wrap_socket(direct.socket, server_side=True)
threading.Thread(target=proxy.serve_forever).start()
print("listening")
direct.serve_forever()
"""
"""An HTTPS server, and a proxy that answers each request itself."""


@pytest.fixture(scope="module", autouse=True)
def _leader_and_mock(node: Machine) -> None:
    authority = Authority(node.shared)
    authority.issue("mock", "DNS:events.pagerduty.com,DNS:ntfy.example.org")
    node.write("/etc/ssl/certs/ca-certificates.crt", authority.ca_file.read_text())
    node.do("echo 127.0.0.1 events.pagerduty.com proxy.example.org >> /etc/hosts")
    node.write("/run/mock.py", MOCK)
    node.do(f"systemd-run --unit=mock --working-directory={SHARED} python3 -u /run/mock.py")
    node.wait_for_log("mock", "listening")
    node.write(f"{SHARED}/pagerduty.key", f"{KEY}\n")
    # A container image may tell dpkg to omit /usr/share/doc.
    node.do(f"dpkg --path-include='/usr/share/doc/*' --install {SHARED}/leader.deb")
    lead(node)


@pytest.fixture(autouse=True)
def _reset_mock(node: Machine) -> None:
    (node.shared / "requests").write_text("")
    respond_with(node, 202)


def respond_with(node: Machine, status: int) -> None:
    """Set the HTTP status of the mock's responses."""
    node.do(f"cd {SHARED}; echo {status} > status.new; mv status.new status")


def requests_of(node: Machine) -> list[dict[str, Any]]:
    """Return the bodies that the mock has received, each with its `status` and whether it was `proxied`."""
    return [json.loads(line) for line in (node.shared / "requests").read_text().splitlines()]


def wait_for_alert(condition: Callable[[], object], description: str) -> None:
    """Wait for as long as a real agent may hold a notification back."""
    until(condition, description, ALERT_TIMEOUT_S, poll_s=1)


def test_alerts_go_through_the_proxy(node: Machine) -> None:
    """The recipe's first line also works before the PagerDuty script, which uses curl."""
    respond_with(node, 200)
    recipe = script_of("Through a proxy")
    node.do(recipe)
    export = recipe.partition("'")[2].splitlines()[0]
    node.do(script_of("PagerDuty").replace("'", f"'{export}\n", 1))
    ntfy, pagerduty = requests_of(node)
    assert (ntfy["topic"], ntfy["proxied"]) == ("ops", True)
    assert (pagerduty["routing_key"], pagerduty["proxied"]) == (KEY, True)


@pytest.mark.parametrize("status", [308, 400, 429])
def test_event_that_pagerduty_does_not_accept_is_a_failed_delivery(node: Machine, status: int) -> None:
    """The agent retries only if the script fails."""
    respond_with(node, status)
    result = node.run(script_of("PagerDuty"))
    assert (result.code, str(status) in result.output + result.stderr) == (1, True), result


def test_incident_is_resolved_only_after_the_last_recovery(node: Machine) -> None:
    """PagerDuty rejects the first attempts to resolve it, which is itself a problem during the retry."""

    def accepted_actions() -> list[str]:
        return [event["event_action"] for event in requests_of(node) if event["status"] == 202]

    # The added command shows when the script has handled a notification without sending an event.
    node.do(script_of("PagerDuty").replace("enqueue'", "enqueue && echo $LEADER_TEXT > /run/leader/handled'"))
    node.run("leader once pay -- false; leader once report -- false")
    wait_for_alert(lambda: len(requests_of(node)) == 2, "the alert follows the test alert")
    assert "pay failed" in requests_of(node)[1]["payload"]["custom_details"]["text"]

    node.do("leader job clear pay")  # after a success, its recovery would wait for that of report
    wait_for_alert(lambda: "pay was cleared" in node.do("cat /run/leader/handled"), "one alert ends")
    assert accepted_actions() == ["trigger", "trigger"]

    respond_with(node, 429)
    node.do("leader once report --gap 1ms -- true")
    wait_for_alert(lambda: len(requests_of(node)) == 4, "the recovery and its fallback are rejected")
    respond_with(node, 202)
    wait_for_alert(lambda: accepted_actions() == ["trigger", "trigger", "resolve"], "the retry resolves it")
    keys = {(event["routing_key"], event["dedup_key"]) for event in requests_of(node)}
    assert keys == {(KEY, "leader/test")}


def test_pagerduty_script_lists_the_kinds_that_raise_no_alert() -> None:
    """A kind that it lacks would keep incidents open."""
    kinds = set(ProblemKind).difference(ALERTED_KINDS)
    assert runpy.run_path(str(example("messages/pagerduty.py")))["KINDS_WITHOUT_ALERT"] == kinds
