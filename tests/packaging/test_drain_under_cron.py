"""`leader pause --drain` waits for the jobs of `is-leader` lines, under real crons and the packaged units.

The agent runs as the user `leader` in its sandbox, and must find other users' processes from there.
"""

import re
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.packaging.bare import ADDRESSES, PACKAGE, bare_machines
from tests.packaging.debian13 import debian13_machines
from tests.packaging.installed import lead
from tests.packaging.machine import SHARED, Machine
from tests.support.polling import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("root", "cron", "ip", "nsenter", "redis-check-rdb", "systemctl", "unshare"),
    pytest.mark.timeout(900),
]
TIMEOUT_S, POLL_S = 200, 0.5
SECRET = "--password=hunter2"
JOB = f"""\
#!/bin/sh
name=$(basename "$0")
echo "this output makes cron start sendmail"
touch {SHARED}/$name.began
until [ -e {SHARED}/$name.end ]; do sleep 0.5; done
"""
DRAINING_JOB = f"""\
#!/bin/sh
leader pause --drain > {SHARED}/drain.output 2>&1
echo $? > {SHARED}/drain.code
"""
"""A cron job that drains its own machine."""
SENDMAIL = "#!/bin/sh\ncat > /dev/null\n"
NAMED_JOB = re.compile(r"cron job (\S+) \(user (\S+), pid \d+\)")


class Line(NamedTuple):
    """A crontab line for every minute."""

    program: str
    user: str
    shell: str
    is_guarded: bool = True
    is_personal: bool = False


LINES = [
    Line("root-dash", "root", "dash"),
    Line("root-bash", "root", "bash"),
    Line("www-dash", "www-data", "dash"),
    Line("www-bash", "www-data", "bash"),
    Line("deploy-dash", "deploy", "dash", is_personal=True),
    Line("deploy-bash", "deploy", "bash", is_personal=True),
    Line("drain-self", "root", "bash"),
    Line("unguarded-dash", "root", "dash", is_guarded=False),
    Line("unguarded-bash", "guest", "bash", is_guarded=False),
]
"""Only root is permitted. The unguarded jobs never end."""


def install_lines(node: Machine, *, has_system_crontabs: bool) -> None:
    """Install the lines as the machine's only ones, with their programs and users."""
    node.do("rm -f /etc/crontab /var/spool/cron/crontabs/*")
    node.do(f"useradd -m deploy && useradd -m guest && mkdir -p /var/www && chmod 777 {SHARED}")
    node.write("/usr/sbin/sendmail", SENDMAIL, 0o755)
    personal: dict[str, str] = {}
    for line in LINES:
        node.write(f"/usr/bin/{line.program}", DRAINING_JOB if line.program == "drain-self" else JOB, 0o755)
        start = f"SHELL=/bin/{line.shell}\n* * * * *"
        command = f"{'leader is-leader && ' if line.is_guarded else ''}{line.program} {SECRET}\n"
        if has_system_crontabs and not line.is_personal:
            node.write(f"/etc/cron.d/{line.program}", f"{start} {line.user} {command}")
        else:
            personal[line.user] = f"{personal.get(line.user, '')}{start} {command}"
    for user, text in personal.items():
        if has_system_crontabs:
            node.write("/run/crontab", text)
            node.do(f"crontab -u {user} /run/crontab")
        else:
            node.write(f"/var/spool/cron/crontabs/{user}", text, 0o600)


def assert_drain_waits_for_guarded_jobs(node: Machine, start_cron: str) -> None:
    """Start the agent and cron, and end each job only when a drain has named it."""
    node.do(f"leader setup {ADDRESSES[0]} && leader wait --timeout 60s", within_s=TIMEOUT_S)
    node.do(start_cron)
    output, code = node.shared / "drain.output", node.shared / "drain.code"
    until(lambda: "waiting for cron job" in output.read_text(), "the drain waits", TIMEOUT_S, poll_s=POLL_S)
    assert len(list(node.shared.glob("*.began"))) == len(LINES) - 1
    assert not node.succeeds("leader is-leader")
    status = node.run("leader status --timeout 10s", user="guest").output
    assert "this node is draining, and waits for cron job" in status
    assert not code.exists()

    named, shown = set(), [status]

    def drain_succeeds() -> bool:
        drain = node.run("leader pause --drain --timeout 1s")
        shown.append(drain.output + drain.stderr)
        if drain.code:
            assert (drain.code, "; web1 is paused; " in drain.stderr) == (1, True), drain.stderr
        for program, user in NAMED_JOB.findall(drain.stderr):
            named.add((program, user))
            (node.shared / f"{program}.end").touch()
        return drain.code == 0

    until(drain_succeeds, "all guarded jobs have ended", TIMEOUT_S)
    assert named == {(line.program, line.user) for line in LINES if line.is_guarded}
    assert code.read_text() == "0\n"
    assert "no job or service runs here\n" in output.read_text()
    assert SECRET not in "".join([*shown, output.read_text(), node.log("leader")])


def test_drain_waits_for_the_jobs_of_every_user_and_shell(deb: Path) -> None:
    """The drain of the job `drain-self` does not wait for that job, but the operator's does."""
    with bare_machines(deb, ADDRESSES[:1]) as (node,):
        node.do(f"dpkg --install {SHARED}/{PACKAGE}", within_s=TIMEOUT_S)
        install_lines(node, has_system_crontabs=True)
        assert_drain_waits_for_guarded_jobs(node, "systemctl start cron")


@pytest.mark.needs("busybox")
def test_drain_waits_for_the_jobs_of_busybox(deb: Path) -> None:
    """Its jobs are children of the daemon itself."""
    with bare_machines(deb, ADDRESSES[:1]) as (node,):
        node.do(f"dpkg --install {SHARED}/{PACKAGE} && rm /usr/sbin/cron", within_s=TIMEOUT_S)
        install_lines(node, has_system_crontabs=False)
        assert_drain_waits_for_guarded_jobs(node, "systemd-run busybox crond -f")


@pytest.mark.parametrize("cron", ["cron", "cronie"])
def test_drain_waits_on_debian13(debian13_root: Path, deb: Path, cron: str) -> None:
    """The cron's package and its unit have the same name."""
    with debian13_machines(debian13_root, deb, ADDRESSES[0]) as (node,):
        node.do(f"apt-get install {cron} {SHARED}/{PACKAGE} && systemctl stop {cron}", within_s=TIMEOUT_S)
        install_lines(node, has_system_crontabs=True)
        assert_drain_waits_for_guarded_jobs(node, f"systemctl start {cron}")


def test_drain_warns_and_succeeds_if_proc_is_hidden(node: Machine) -> None:
    """The drain follows the agent's start at once, so it must wait for the scan to know of the line."""
    node.write("/etc/systemd/system/leader.service.d/proc.conf", "[Service]\nProtectProc=invisible\n")
    node.write("/etc/cron.d/report", "0 0 31 2 * root leader is-leader && report\n")
    lead(node)
    drain = node.run("systemctl restart leader && leader pause --drain")
    assert drain.code == 0
    assert "except perhaps from an `is-leader` line" in drain.output
    assert "because /proc hides other users' processes" in drain.stderr
