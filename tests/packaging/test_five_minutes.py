"""The README's quick start, as typed: from three bare machines to a recorded run and a test alert."""

import re
from pathlib import Path

import pytest

from tests.packaging.bare import ADDRESSES, bare_machines, readme_script
from tests.packaging.machine import Machine
from tests.packaging.ssh_cluster import enable_ssh
from tests.support.pages import blocks
from tests.support.polling import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs(
        "root",
        "apprise",
        "cron",
        "ip",
        "nsenter",
        "openssl",
        "redis-check-rdb",
        "script",
        "ssh",
        "sshd",
        "sudo",
        "systemctl",
        "unshare",
    ),
    pytest.mark.timeout(600),
]
SECTION = "Quick start"
RUN_TIMEOUT_S = 150
"""Cron may need one minute to load the file and another to start its job."""
EXAMPLE_SERVER, LOCAL_SERVER = "ntfys://ntfy.example.org/", "ntfy://127.0.0.1:8099/"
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


def assert_remote_change_needs_sudo(local: Machine, remote: Machine) -> None:
    """Assert that a login without sudo changes no node, and that one with sudo keeps the permissions."""
    unset = "leader config unset jobs.users --ssh {}@" + ADDRESSES[1]
    assert "sudo without a password" in local.run(unset.format("guest")).stderr
    assert "deploy" in local.do("leader config show")
    local.do(unset.format("deploy"), within_s=180)
    assert "deploy" not in remote.do("leader config show")
    assert remote.do("stat --format '%U %G %a' /etc/leader/leader.toml") == "root leader 640"


def assert_daily_commands_work(nodes: list[Machine]) -> None:
    """Assert that the README's "Daily use" starts, lists, shows and disables the quick start's job."""
    until(lambda: any(node.succeeds("leader job run report") for node in nodes), "the leader runs the job")
    (block,) = blocks("sh", "Daily use")
    jobs, runs, logs, disable, _doctor, _top = block.splitlines()
    node = nodes[-1]
    assert "done" in node.do(runs)
    assert re.search(r"\d\d:\d\d:\d\d UTC", node.do(logs))
    node.do(disable)
    assert "disabled" in node.do(jobs)


def test_quick_start_ends_with_a_recorded_run_and_a_test_alert(deb: Path) -> None:
    """Real cron starts the job on one machine, and apprise delivers from inside the agent's sandbox.

    The last machine is an observer, whose configuration file ends with another table than the others'.
    """
    install, set_up, join, guard, permit, configure_alerts, check = blocks("sh", SECTION)
    assert EXAMPLE_SERVER in configure_alerts
    with bare_machines(deb) as nodes:
        enable_ssh(nodes)
        for node in nodes:
            start_cron(node)
            node.do(readme_script(install))
        output = nodes[0].do(readme_script(set_up))
        assert "1 of 3 Redis servers" in output
        token = output.splitlines()[-1]
        observer = nodes[-1]
        for count, node in enumerate(nodes[1:], start=2):
            output = pasted(node, f"{join.strip()} --observer" if node is observer else join, token)
            assert "sends no alerts" in output
            assert f"{count} of 3 Redis servers" in output
            assert token not in output
        for node in nodes:
            node.do(readme_script(guard))
            output = node.do(
                readme_script(permit + configure_alerts.replace(EXAMPLE_SERVER, LOCAL_SERVER)), within_s=180
            )
            assert output.count("saved; the agent has reloaded") == 2, output
            assert LOCAL_SERVER not in output
        assert_remote_change_needs_sudo(nodes[0], nodes[1])

        # As at the next boot, both services read the edited file from the start.
        observer.do("systemctl restart leader-redis leader")
        # An agent rightly warns of a stall of the machine.
        healthy = re.compile(r"LEADER (OK|WARNING - this agent stalled).* instances=3;.* leaderless=0;")
        until(lambda: healthy.match(observer.run("leader health").output), "the observer is healthy again")
        assert observer.shown("leader-redis", "ActiveState") == "active"

        observer.write("/run/receiver.py", RECEIVER)
        observer.do("systemd-run --unit=receiver python3 -u /run/receiver.py")
        observer.wait_for_log("receiver", "listening")
        # Each poll starts processes, which would take CPU time from other tests for a minute.
        until(lambda: run_minutes(nodes), "cron starts the job", RUN_TIMEOUT_S, poll_s=0.5)
        until(lambda: re.search(r"report .*done", observer.run("leader jobs").output), "the run is recorded")
        assert "report" in observer.do(readme_script(check))
        observer.wait_for("receiver", lambda: "test" in observer.log("receiver").lower(), "the alert arrives")
        assert not run_minutes([observer])
        minutes = run_minutes(nodes)
        assert len(minutes) == len(set(minutes))
        # The doctor rightly reports a server as critical if a stall outlasts its probe.
        until(lambda: "CRITICAL" not in observer.run("leader doctor").output, "nothing is critical")
        assert_daily_commands_work(nodes)
