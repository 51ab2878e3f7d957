"""The steps and checks of the README's quick start, on test machines."""

import re
from datetime import UTC, datetime

from tests.packaging.bare import readme_script
from tests.packaging.machine import Machine
from tests.support.polling import until
from tests.support.quick_start import (
    CHECK,
    TEST_ALERT,
    TOP,
)

RUN_TIMEOUT_S = 150
"""Cron may need one minute to load the file and another to start its job."""
RECEIVER = """
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers["Content-Length"])).decode())
        self.send_response(200)
        self.end_headers()

server = HTTPServer(("127.0.0.1", 8099), Handler)
print("listening")
server.serve_forever()
"""
SENDMAIL = "#!/bin/sh\nsed '1,/^$/d' >> /var/tmp/mail\n"
"""Keeps the body of each mail from cron, which shows a start independently of the agents' records."""
HEALTHY = re.compile(r"LEADER (OK|WARNING - this agent stalled).* instances=3;.* leaderless=0;")
"""An agent rightly warns of a stall of the machine."""


def start_cron(node: Machine) -> None:
    """Start cron without the host's crontabs, and with a mailer."""
    node.do("rm -f /etc/crontab /var/spool/cron/crontabs/* /usr/sbin/sendmail")
    node.write("/usr/sbin/sendmail", SENDMAIL, 0o755)
    node.do("systemctl start cron")


def pasted(node: Machine, block: str, token: str) -> str:
    """Type the block on a terminal, paste the token at the prompt, and return the output."""
    node.write("/root/typed", readme_script(block))
    node.write("/root/pasted", f"{token}\n", 0o600)
    paste = "until grep -qs 'Join token' /root/screen; do sleep 0.1; done; cat /root/pasted"
    return node.do(f"({paste}) | script -qefc 'sh /root/typed' /root/screen")


def run_minutes(nodes: list[Machine]) -> list[str]:
    """Return the hour and minute of every run on any machine."""
    dates = "".join(node.run("cat /var/tmp/mail").output for node in nodes)
    return re.findall(r"(\d\d:\d\d):\d\d", dates)


def restart_services(node: Machine) -> None:
    """Restart both services, which read the edited file as at the next boot, and wait until all is well."""
    node.do("systemctl restart leader-redis leader")
    wait_until_healthy(node)
    assert node.shown("leader-redis", "ActiveState") == "active"


def wait_until_healthy(node: Machine, command: str = "leader health") -> None:
    """Wait until the node sees a leader and three servers, and has no problem."""
    try:
        until(lambda: HEALTHY.match(node.run(command).output), "the node is healthy", poll_s=0.5)
    except AssertionError as error:
        error.add_note(node.run(command).output)
        raise


def assert_is_leader_job_runs_once_a_minute(nodes: list[Machine]) -> None:
    """Assert what the comments of the README's check say, and that no minute lacks a run or has two."""
    is_leader, show_log, health = CHECK.splitlines()

    def logged_minutes(node: Machine) -> list[int]:
        lines = node.run(show_log).output.splitlines()
        starts = (datetime.strptime(line, "%a %b %d %H:%M:%S UTC %Y").replace(tzinfo=UTC) for line in lines)
        return [int(start.timestamp()) // 60 for start in starts]

    def all_minutes() -> list[int]:
        return sorted(*logged_minutes(node) for node in nodes)

    # Each poll starts processes, which would take CPU time from other tests for minutes.
    until(lambda: len(set(all_minutes())) >= 2, "the job runs in two minutes", RUN_TIMEOUT_S + 60, poll_s=2)
    # A follower's call may still be active, and could start the job a second time.
    # The brackets keep the pattern from matching this command's own shell.
    until(
        lambda: not any(node.succeeds("pgrep --full '[i]s-leader'") for node in nodes), "all calls have ended"
    )
    minutes = all_minutes()
    assert minutes == list(range(minutes[0], minutes[-1] + 1))
    codes_and_runs = sorted((node.run(is_leader).code, bool(logged_minutes(node))) for node in nodes)
    assert codes_and_runs == [(0, True), (1, False), (1, False)]
    for node in nodes:
        # Cron mails any output of a line, such as "leader: not found" on a follower.
        assert node.run("cat /var/tmp/mail").output == ""
        wait_until_healthy(node, health)


def assert_test_alert_arrives(node: Machine) -> None:
    """Assert that the README's test alert reaches a receiver on the node."""
    node.write("/run/receiver.py", RECEIVER)
    node.do("systemd-run --unit=receiver python3 -u /run/receiver.py")
    node.wait_for_log("receiver", "listening")
    node.do(TEST_ALERT)
    node.wait_for("receiver", lambda: "test" in node.log("receiver").lower(), "the alert arrives")


def assert_top_shows_the_report(node: Machine) -> None:
    """Assert that `leader top` shows the README's `leader-once` job as done."""
    node.write("/root/typed", f"stty cols 100 rows 30; TERM=xterm {TOP}")
    quit_when_done = "until grep -qs 'report.*done' /root/top; do sleep 0.5; done; printf q"
    node.do(f"({quit_when_done}) | script -qefc 'sh /root/typed' /root/top", within_s=RUN_TIMEOUT_S)
