"""The job commands and the apprise example, with the package, its sandbox and a real cron."""

import pytest

from tests.packaging.installed import lead
from tests.packaging.machine import Machine
from tests.support.examples import example
from tests.support.polling import until

pytestmark = [
    pytest.mark.xdist_group("packages-scanner"),
    pytest.mark.needs("root", "systemctl", "unshare", "nsenter", "dpkg", "redis-server", "cron"),
    pytest.mark.timeout(400),
]
CRONTAB = r"""SHELL=/usr/bin/leader-once
GREETING = "grüß dich"
@reboot LEADER_JOB=probe; id; pwd; umask; env | sort; printf '\%s\n' 'a\\b'; cat; exit 3%one\%\\x%two
"""
RETRY_CRONTAB = """SHELL=/usr/bin/leader-once
LEADER_RETRIES=2
LEADER_RETRY_DELAY=200ms
@reboot LEADER_JOB=flaky; id -un >> attempts; [ $LEADER_ATTEMPT = 3 ]
@reboot LEADER_JOB=broken; echo attempt $LEADER_ATTEMPT; exit 3
"""
RETRY_CONFIGURATION = """[jobs]
users = ["app"]
keep_output = true
on_trouble = ['echo "$LEADER_TEXT" >> /var/lib/leader/alerts']
"""
RECEIVER = """
from http.server import BaseHTTPRequestHandler, HTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        with open("/run/received", "ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(200)
        self.end_headers()

server = HTTPServer(("127.0.0.1", 8099), Handler)
open("/run/received", "w").close()
server.serve_forever()
"""


def comparable(output: str) -> list[str]:
    """Return the probe's lines, without the time of the run."""
    return [line for line in output.splitlines() if not line.startswith("LEADER_TICK=")]


def run_reboot_lines(node: Machine, user: str, crontab: str) -> None:
    """Make this the only user crontab, and restart cron as at boot."""
    node.write("/run/crontab", crontab)
    node.run("systemctl stop test-cron")
    node.do(f"rm -f /var/spool/cron/crontabs/* /run/crond.reboot; crontab -u {user} /run/crontab")
    node.do("systemd-run --collect --unit=test-cron cron -f")


def test_manual_job_run_matches_cron_run(node: Machine) -> None:
    """The user, directory, environment and input are equal, whether root or the line's user starts it."""
    lead(node, '[jobs]\nusers = ["daemon"]\nkeep_output = true\n')
    node.write("/etc/environment", 'SITE="a b"\nGREETING=overridden\nPATH=/opt/bin:/usr/bin:/bin\n')
    node.write("/etc/default/locale", "LANG=C.UTF-8\n")
    run_reboot_lines(node, "daemon", CRONTAB)
    scheduled = until(lambda: node.run("leader job logs probe").output, "cron has run the line", 60)
    until(lambda: "crontabs/daemon" in node.run("leader job run probe").stderr, "the crontab is scanned", 60)
    for user in ("root", "daemon"):
        manual = node.run("SECRET=1 leader job run probe", user)
        assert (manual.code, comparable(manual.output)) == (3, comparable(scheduled)), manual.stderr
        assert "crontabs/daemon:3 as daemon" in manual.stderr
    for action in ("run", "logs", "disable"):
        refused = node.run(f"leader job {action} probe", "nobody")
        assert (refused.code, refused.output, refused.stderr.count("\n")) == (1, "", 1)


def test_users_job_is_retried_and_alerts_only_after_last_attempt(node: Machine) -> None:
    """An alert is held for a minute, and its message would include one about the other job."""
    node.do("useradd -m app")
    lead(node, RETRY_CONFIGURATION)
    run_reboot_lines(node, "app", RETRY_CRONTAB)
    until(lambda: node.run("cat /home/app/attempts").output == "app\n" * 3, "flaky has 3 attempts", 60)
    until(lambda: node.succeeds("grep -q broken /var/lib/leader/alerts"), "the alert arrives", 180, poll_s=1)
    assert node.do("leader job logs broken --timeout 30s", "app") == "attempt 3"
    lines = node.do("cat /var/lib/leader/alerts").splitlines()
    (alert,) = (line for line in lines if "broken" in line or "flaky" in line)
    assert alert.startswith("broken failed")


@pytest.mark.needs("apprise")
def test_apprise_works_in_the_agents_sandbox(node: Machine) -> None:
    """The agent has no writable home directory, and its system calls are filtered."""
    node.write("/usr/local/bin/apprise.sh", example("messages/apprise.sh").read_text(), 0o755)
    node.write("/etc/leader/apprise", "ntfy://127.0.0.1:8099/ops?mode=private\n", 0o640)
    node.write("/run/receiver.py", RECEIVER)
    node.do("chgrp leader /etc/leader/apprise; systemd-run --unit=receiver python3 /run/receiver.py")
    lead(node, '[jobs]\non_trouble = ["/usr/local/bin/apprise.sh /etc/leader/apprise"]\n')
    until(lambda: node.succeeds("test -e /run/received"), "the receiver listens", 60)
    node.do("leader config test-alert")
    assert '"topic": "ops"' in node.do("cat /run/received")
