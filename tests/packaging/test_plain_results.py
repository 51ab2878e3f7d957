"""The packaged agent learns the exit codes of `is-leader` lines under real cron, from inside its sandbox."""

import json
import re
from pathlib import Path

import pytest

from leader.base.pidfd import PIDFD_GET_INFO
from leader.display.job_list import ENDED_NOTE
from tests.packaging.bare import ADDRESSES, PACKAGE, bare_machines
from tests.packaging.installed import wait_until_leader
from tests.packaging.machine import SHARED, Machine
from tests.support.kernel import needs_exit_codes
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs("root", "cron", "ip", "nsenter", "redis-check-rdb", "script", "systemctl", "unshare"),
    pytest.mark.timeout(1200),
]
TIMEOUT_S, POLL_S = 480, 3
CRONTAB = """\
* * * * * root leader is-leader && /usr/local/bin/close-books
* * * * * www-data leader is-leader && cd /tmp && /usr/local/bin/send-mail >/dev/null 2>&1
"""
CODES = {"close-books": 3, "send-mail": 1}
ALERTS = "/var/lib/leader/received"
AS_ON_AN_OLD_KERNEL = f"""\
#!/usr/lib/leader/bin/python
import ctypes, errno, os, struct, sys
LOAD, IF_EQUAL, RETURN, SECOND_ARGUMENT, FAIL, ALLOW = 0x20, 0x15, 0x06, 24, 0x50000, 0x7FFF0000
rules = [(LOAD, 0, 0, SECOND_ARGUMENT), (IF_EQUAL, 0, 1, {PIDFD_GET_INFO})]
rules += [(RETURN, 0, 0, FAIL | errno.ENOTTY), (RETURN, 0, 0, ALLOW)]
program = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *rule) for rule in rules))
PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 22, 2
header = struct.pack("HP", len(rules), ctypes.addressof(program))
assert ctypes.CDLL(None).prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, header) == 0
os.execv(sys.argv[1], sys.argv[1:])
"""
"""It runs a program under a seccomp filter that answers the request for an exit code as Linux 6.1 does."""
OLD_KERNEL_DROP_IN = "[Service]\nExecStart=\nExecStart=/usr/bin/as-on-an-old-kernel /usr/bin/leader agent\n"


def start_failing_jobs(node: Machine) -> None:
    """Set up a cluster of this one machine, with an alert command, and let cron run the lines."""
    node.do(
        f"dpkg --install {SHARED}/{PACKAGE} && rm -f /etc/crontab && mkdir -p /var/www", within_s=TIMEOUT_S
    )
    for program, code in CODES.items():
        node.write(f"/usr/local/bin/{program}", f"#!/bin/sh\ntest -e /etc/repaired || exit {code}\n", 0o755)
    node.do(f"leader setup {ADDRESSES[0]} && systemctl start cron", within_s=TIMEOUT_S)
    node.do(f"""leader config set jobs.on_trouble 'echo "$LEADER_TEXT" >> {ALERTS}'""", within_s=TIMEOUT_S)
    wait_until_leader(node)
    node.write("/etc/cron.d/jobs", CRONTAB)


def on_terminal(node: Machine, command: str) -> str:
    """Return what a command shows to a person, without its colours."""
    output = node.run(f"TERM=xterm script -qc 'stty cols 100 rows 30; {command}' /dev/null").output
    return re.sub(r"\x1b\[[\d;?]*\w", "", output)


def alerts(node: Machine) -> str:
    """Return the text of all notifications so far."""
    return node.do(f"cat {ALERTS} 2>/dev/null; true")


@needs_exit_codes
def test_failing_lines_show_their_exit_codes_alert_once_and_recover(deb: Path) -> None:
    """The agent's account is neither root nor www-data."""
    with bare_machines(deb, ADDRESSES[:1]) as (node,):
        start_failing_jobs(node)
        until(
            lambda: all(job in alerts(node) for job in CODES), "both alerts arrive", TIMEOUT_S, poll_s=POLL_S
        )
        for job, code in CODES.items():
            assert re.search(rf"(?m)^{job} .*✘ +exit {code} ", on_terminal(node, "leader jobs"))
            assert f"{job} failed on web1 with exit code {code}," in node.run("leader health").output
        node.do("touch /etc/repaired")
        until(lambda: alerts(node).count("has recovered") == 2, "both recover", TIMEOUT_S, poll_s=POLL_S)
        for job in CODES:
            assert re.findall(rf"{job} (failed|has recovered)", alerts(node)) == ["failed", "has recovered"]
            assert re.search(rf"(?m)^{job} .*✘✔+ +done ", on_terminal(node, "leader jobs"))
        assert node.succeeds("leader health")


def test_lines_have_only_ended_if_the_kernel_refuses_to_tell_exit_codes(deb: Path) -> None:
    """Each screen says what that means."""
    with bare_machines(deb, ADDRESSES[:1]) as (node,):
        node.write("/usr/bin/as-on-an-old-kernel", AS_ON_AN_OLD_KERNEL, 0o755)
        node.do("mkdir -p /etc/systemd/system/leader.service.d")
        node.write("/etc/systemd/system/leader.service.d/old-kernel.conf", OLD_KERNEL_DROP_IN)
        start_failing_jobs(node)

        def results() -> list[tuple[str, int | None]]:
            return [
                (run["state"], run["code"]) for run in json.loads(node.do("leader job runs --json"))["runs"]
            ]

        until(lambda: results() == [("ended", None)] * 2, "both runs end", TIMEOUT_S, poll_s=POLL_S)
        for command in ("status", "jobs", "jobs send-mail", "job runs", "top </dev/tty & sleep 9; kill $!"):
            assert ENDED_NOTE in on_terminal(node, f"leader {command}"), command
        assert "may have failed too" in node.run("leader job runs --failed").stderr
        assert (node.succeeds("leader health"), alerts(node)) == (True, "")
