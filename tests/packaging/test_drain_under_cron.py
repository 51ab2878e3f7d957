"""`leader pause --drain` waits for cron's jobs, under real crons and the packaged units.

The agent runs as the user `leader` in its sandbox, and must find other users' processes from there.
"""

import re
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.packaging.bare import ADDRESSES, PACKAGE, bare_machines
from tests.packaging.debian import debian_machines
from tests.packaging.installed import lead
from tests.packaging.machine import SHARED, Machine
from tests.support.polling import until

pytestmark = [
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
mkdir {SHARED}/drain.once || exit
leader pause --drain > {SHARED}/drain.output 2>&1
echo $? > {SHARED}/drain.code
"""
"""A cron job that drains its own machine, in its first run."""
SENDMAIL = "#!/bin/sh\ncat > /dev/null\n"
AWAITED = re.compile(r"this node is draining, and waits for (.*) to end")
NAMED_PROCESS = re.compile(r"cron job (\S+) \(user (\S+), pid \d+\)")
NAMED_RUN = re.compile(r"(?<!cron )\bjob ([a-z]+-claims)\b")
"""A claimed run is named by its job's short name."""
CLAIMS, ASKS, UNGUARDED = "leader is-leader && ", "true && leader is-leader && ", ""


class Line(NamedTuple):
    """A crontab line for every minute."""

    program: str
    user: str
    shell: str
    guard: str
    is_personal: bool = False


AWAITED_LINES = [
    Line("root-claims", "root", "dash", CLAIMS),
    Line("www-claims", "www-data", "bash", CLAIMS),
    Line("deploy-claims", "deploy", "dash", CLAIMS, is_personal=True),
    Line("root-dash", "root", "dash", ASKS),
    Line("root-bash", "root", "bash", ASKS),
    Line("www-dash", "www-data", "dash", ASKS),
    Line("www-bash", "www-data", "bash", ASKS),
    Line("deploy-dash", "deploy", "dash", ASKS, is_personal=True),
    Line("deploy-bash", "deploy", "bash", ASKS, is_personal=True),
    Line("unguarded-dash", "root", "dash", UNGUARDED),
    Line("unguarded-bash", "guest", "bash", UNGUARDED),
]
"""Only root is permitted. An unguarded job counts too, since it may be a script that has asked."""
LINES = [
    *AWAITED_LINES,
    Line("drain-self", "root", "bash", CLAIMS),
    Line("after-pause", "root", "dash", "leader is-leader || "),
]
"""The last job starts only when the node no longer leads, and never ends."""


def install_lines(node: Machine, *, has_system_crontabs: bool) -> None:
    """Install the lines as the machine's only ones, with their programs and users."""
    node.do("rm -f /etc/crontab /var/spool/cron/crontabs/*")
    node.do(f"useradd -m deploy && useradd -m guest && mkdir -p /var/www && chmod 777 {SHARED}")
    node.write("/usr/sbin/sendmail", SENDMAIL, 0o755)
    personal: dict[str, str] = {}
    for line in LINES:
        node.write(f"/usr/bin/{line.program}", DRAINING_JOB if line.program == "drain-self" else JOB, 0o755)
        start = f"SHELL=/bin/{line.shell}\n* * * * *"
        command = f"{line.guard}{line.program} {SECRET}\n"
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


def assert_drain_waits_for_cron_jobs(node: Machine, start_cron: str) -> None:
    """Start the agent and cron, and end each job only when the status says that the drain waits for it."""
    node.do(f"leader setup {ADDRESSES[0]} && leader wait --timeout 60s", within_s=TIMEOUT_S)
    node.do(start_cron)
    output, code = node.shared / "drain.output", node.shared / "drain.code"
    began = [node.shared / f"{line.program}.began" for line in AWAITED_LINES]
    until(lambda: all(path.exists() for path in began), "all jobs start", TIMEOUT_S, poll_s=POLL_S)
    operators_drain = node.run("leader pause --drain --timeout 1s")
    assert (operators_drain.code, "job drain-self" in operators_drain.stderr) == (1, True), operators_drain

    runs, processes, shown = set(), set(), [operators_drain.stderr]

    def end_awaited_jobs() -> bool:
        shown.append(node.run("leader status --timeout 10s", user="guest").output)
        awaited = "".join(AWAITED.findall(shown[-1]))
        runs.update(NAMED_RUN.findall(awaited))
        processes.update(NAMED_PROCESS.findall(awaited))
        if NAMED_PROCESS.search(awaited):
            assert not node.succeeds("leader is-leader")
        for program in (*runs, *dict(processes)):
            (node.shared / f"{program}.end").touch()
        return code.exists()

    until(end_awaited_jobs, "the drain ends", TIMEOUT_S, poll_s=POLL_S)
    assert runs == {line.program for line in AWAITED_LINES if line.guard == CLAIMS}
    assert processes == {(line.program, line.user) for line in AWAITED_LINES if line.guard != CLAIMS}
    assert until(code.read_text, "the exit code is written") == "0\n"
    assert "waiting for cron job" in output.read_text()
    assert output.read_text().endswith("; the drain has finished\n")
    assert SECRET not in "".join([*shown, output.read_text(), node.log("leader")])

    until((node.shared / "after-pause.began").exists, "the next minute begins", TIMEOUT_S, poll_s=POLL_S)
    assert node.do("leader pause --drain --timeout 10s").endswith("; the drain has finished")


def test_drain_waits_for_the_jobs_of_every_user_and_shell(deb: Path) -> None:
    """The drain of the job `drain-self` does not wait for that job, but the operator's does."""
    with bare_machines(deb, ADDRESSES[:1]) as (node,):
        node.do(f"dpkg --install {SHARED}/{PACKAGE}", within_s=TIMEOUT_S)
        install_lines(node, has_system_crontabs=True)
        assert_drain_waits_for_cron_jobs(node, "systemctl start cron")


@pytest.mark.needs("busybox-crond")
def test_drain_waits_for_the_jobs_of_busybox(deb: Path) -> None:
    """Its jobs are children of the daemon itself."""
    with bare_machines(deb, ADDRESSES[:1]) as (node,):
        node.do(f"dpkg --install {SHARED}/{PACKAGE} && rm /usr/sbin/cron", within_s=TIMEOUT_S)
        install_lines(node, has_system_crontabs=False)
        assert_drain_waits_for_cron_jobs(node, "systemd-run busybox crond -f")


@pytest.mark.stage("debian13")
@pytest.mark.parametrize("cron", ["cron", "cronie"])
def test_drain_waits_on_debian13(debian13_root: Path, deb: Path, cron: str) -> None:
    """The cron's package and its unit have the same name."""
    with debian_machines(debian13_root, deb, ADDRESSES[0]) as (node,):
        node.do(f"apt-get install {cron} {SHARED}/{PACKAGE} && systemctl stop {cron}", within_s=TIMEOUT_S)
        install_lines(node, has_system_crontabs=True)
        assert_drain_waits_for_cron_jobs(node, f"systemctl start {cron}")


def test_drain_warns_and_succeeds_if_proc_is_hidden(node: Machine) -> None:
    """The agent cannot tell whether cron has any jobs."""
    node.write("/etc/systemd/system/leader.service.d/proc.conf", "[Service]\nProtectProc=invisible\n")
    lead(node)
    drain = node.run("leader pause --drain")
    assert drain.code == 0
    assert drain.output.endswith("; the drain has finished\n")
    assert "because /proc hides other users' processes" in drain.stderr
