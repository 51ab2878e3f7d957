"""`is-leader` lines claim their runs under each real cron and shell, and the packaged agent watches the jobs.

The agent runs as the user `leader`, with a umask and a system call filter. Its list of lines must be readable
for every user, and it must be able to open a pidfd for their processes.
"""

import fcntl
import json
import shlex
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from leader.api.transport import send_request
from leader.base.clock import now_ns, wall_ms
from leader.base.durations import MINUTE_MS, SECOND_NS
from tests.packaging.bare import ADDRESSES, PACKAGE, bare_machines, join, token_of
from tests.packaging.debian import debian_machines
from tests.packaging.installed import wait_until_leader
from tests.packaging.machine import SHARED, Machine
from tests.support.kernel import HAS_EXIT_CODES
from tests.support.polling import until

pytestmark = [
    pytest.mark.needs("root", "cron", "flock", "ip", "nsenter", "redis-check-rdb", "systemctl", "unshare"),
    pytest.mark.timeout(900),
]
TIMEOUT_S, POLL_S = 200, 0.5
LATEST_CRON_START_MS = 45_000
"""Two crons that are started before this second of a minute have the same first minute."""
SPOOL = "/var/spool/cron/crontabs"
JOB = f"""\
#!/bin/sh
echo "$1" >> {SHARED}/starts
/usr/bin/flock --shared {SHARED}/gate /bin/true
exit 3
"""
"""It runs until the test unlocks the gate."""

FORMS = {
    "and": "leader is-leader && {job}",
    "if": "if leader is-leader; then {job}; fi",
    "exit": "leader is-leader || exit 0; {job}",
    "cd": "cd /tmp && leader is-leader && {job}",
    "pipe": "(leader is-leader && {job}) | cat",
    "variable": "$LEADER is-leader && {job}",
    "named": "LEADER_JOB={name} leader is-leader && {job}",
}


class Line(NamedTuple):
    """A crontab line for every minute. Its job gets `name` as the argument."""

    user: str
    form: str

    @property
    def name(self) -> str:
        """The word that the job records."""
        return f"{self.user}-{self.form}"

    @property
    def command(self) -> str:
        """The text that cron passes to the shell."""
        return FORMS[self.form].format(job=f"gated-job {self.name}", name=self.name)


class Cron(NamedTuple):
    """A cron daemon, and the program that is `/bin/sh` on the systems that have it."""

    unit: str
    shell: str

    @property
    def is_busybox(self) -> bool:
        """Whether it has only personal crontabs, and passes no variables of theirs to a job."""
        return self.unit == "busybox-crond"


BUSYBOX_UNIT = "[Service]\nExecStart=/bin/busybox crond -f\nKillMode=process\n"


def install_lines(node: Machine, cron: Cron) -> dict[tuple[str, int], Line]:
    """Install each form for three users, and return the lines by their file and line number.

    Only root is permitted. The lines of www-data are in a system crontab, and deploy's are personal.
    """
    node.do(f"rm -f /etc/crontab {SPOOL}/*; useradd -m deploy; mkdir -p /var/www; chmod 777 {SHARED}")
    node.write("/usr/bin/gated-job", JOB, 0o755)
    for name in ("starts", "gate"):
        node.write(f"{SHARED}/{name}", "", 0o666)
    files = {"root": "/etc/cron.d/root", "www-data": "/etc/cron.d/www", "deploy": f"{SPOOL}/deploy"}
    forms, header = list(FORMS), "LEADER=/usr/bin/leader"
    if cron.is_busybox:
        files, header = {user: f"{SPOOL}/{user}" for user in ("root", "deploy")}, "SHELL=/bin/sh"
        forms.remove("variable")
    installed = {}
    for user, file in files.items():
        lines = [Line(user, form) for form in forms]
        start = "* * * * *" if file.startswith(SPOOL) else f"* * * * * {user}"
        text = f"{header}\n" + "".join(f"{start} {line.command}\n" for line in lines)
        if file.startswith(SPOOL) and not cron.is_busybox:
            node.write("/run/crontab", text)
            node.do(f"crontab -u {user} /run/crontab")
        else:
            node.write(file, text, 0o600 if cron.is_busybox else 0o644)
        installed |= {(file, number): line for number, line in enumerate(lines, start=2)}
    node.do(f"ln -sf {cron.shell} /bin/sh")
    return installed


class TwoNodes:
    """Two machines with the same lines. The first has the only Redis server, and leads at the due time."""

    def __init__(self, nodes: Sequence[Machine], cron: Cron) -> None:
        self.leader, self.follower = self.nodes = nodes
        self.cron = cron
        for node in nodes:
            self.lines = install_lines(node, cron)
        self.leader.do(f"leader setup {ADDRESSES[0]}", within_s=TIMEOUT_S)
        wait_until_leader(self.leader)
        join(self.follower, token_of(self.leader))

    def jobs(self) -> dict[Line, dict[str, Any]]:
        """Return the status of each line's job, as the follower shows it."""
        jobs = job_statuses(self.follower)
        return {self.lines[line["file"], line["number"]]: job for job in jobs for line in job["lines"]}

    def wait_for_jobs(self, summarize: Callable[[dict[str, Any]], object], expected: object) -> None:
        """Wait until this function returns `expected` for the status of each job."""

        def agree() -> bool:
            actual = {line.name: summarize(job) for line, job in self.jobs().items()}
            if actual != {line.name: expected for line in self.lines.values()}:
                raise ValueError(actual, *(node.log("leader") for node in self.nodes))
            return True

        until(agree, f"each job has {expected}", poll_s=POLL_S)

    def wait_until_running(self) -> None:
        """Wait until the follower shows each job as running on the leader."""
        self.wait_for_jobs(
            lambda job: [(run["state"], run["node"]) for run in job["running"]], [("running", "web1")]
        )

    def run_cron_for_one_minute(self) -> int:
        """Let both crons start their lines once. Return the time by which all jobs had started."""
        until(lambda: wall_ms() % MINUTE_MS < LATEST_CRON_START_MS, "the next minute is not imminent")
        for node in self.nodes:
            node.do(f"systemctl start {self.cron.unit}")
        until(lambda: len(starts(self.leader)) >= len(self.lines), "all jobs start", TIMEOUT_S)
        started_by_ms = wall_ms()
        until(
            lambda: not self.follower.succeeds("pgrep -f 'is-leade[r]'"),
            "the follower's calls have ended",
            poll_s=POLL_S,
        )
        # The follower's comes first, or the leader would hand over to it. The jobs continue.
        for node in reversed(self.nodes):
            node.do(f"systemctl stop {self.cron.unit}")
        return started_by_ms


def job_statuses(node: Machine) -> list[dict[str, Any]]:
    """Request the status of all jobs from a machine's agent."""
    socket = f"/proc/{node.first}/root/run/leader/leader.sock"
    _, body = send_request(socket, "/v1/job-status", now_ns() + TIMEOUT_S * SECOND_NS)
    return json.loads(body)["jobs"]


def starts(node: Machine) -> list[str]:
    """Return the name of each job that has started on this machine."""
    return (node.shared / "starts").read_text().split()


@contextmanager
def closed_gates(nodes: Sequence[Machine]) -> Iterator[None]:
    """Keep the jobs of these machines running during the block."""
    with ExitStack() as stack:
        for node in nodes:
            fcntl.flock(stack.enter_context((node.shared / "gate").open()), fcntl.LOCK_EX)
        yield


def assert_lines_claim_and_are_watched(nodes: Sequence[Machine], cron: Cron) -> None:
    """Run all lines in one minute. Their jobs outlast a reload, a crash and a restart of the agent."""
    cluster = TwoNodes(nodes, cron)
    leader, follower, lines = cluster.leader, cluster.follower, cluster.lines.values()
    cluster.wait_for_jobs(
        lambda job: [(line["is_claiming"], line["nodes"]) for line in job["lines"]],
        [(True, ["web1", "web2"])],
    )
    with closed_gates(nodes):
        started_by_ms = cluster.run_cron_for_one_minute()
        cluster.wait_until_running()
        for action in ("reload", "kill --signal KILL", "restart"):
            agent_starts = leader.log("leader").count("agent starts")
            leader.do(f"systemctl {action} leader", within_s=TIMEOUT_S)
            leader.wait_for_log("leader", "agent starts", agent_starts + 1)
            leader.do("leader wait --any --timeout 60s", within_s=TIMEOUT_S)
            cluster.wait_until_running()
        released_ms = wall_ms()

    cluster.wait_for_jobs(lambda job: [state in ("failed", "ended") for state in job["recent"]], [True])
    due_ms = started_by_ms - started_by_ms % MINUTE_MS
    for line, job in cluster.jobs().items():
        result = job["last_result"]
        state, code = ("failed", 3) if HAS_EXIT_CODES and line.form != "pipe" else ("ended", None)
        assert (result["state"], result["node"], result["code"]) == (state, "web1", code), line
        assert released_ms - started_by_ms <= result["duration_ms"] <= wall_ms() - due_ms, line
        assert (job["job"] == line.name) == (line.form == "named" and line.user != "deploy"), job["job"]
    assert (Counter(starts(leader)), starts(follower)) == (Counter(line.name for line in lines), [])

    # Outside cron, the same text only asks: it runs on the current leader, and leaves no record.
    current = until(lambda: next(node for node in nodes if node.succeeds("leader is-leader")), "a node leads")
    for node in nodes:
        node.write(f"{SHARED}/starts", "", 0o666)
        for line in lines:
            node.run(f"LEADER=leader /bin/sh -c {shlex.quote(line.command)}; true", user=line.user)
        assert starts(node) == [line.name for line in lines if node is current]
    assert [len(job["recent"]) for job in job_statuses(current)] == [1] * len(lines)


def test_lines_claim_and_are_watched_under_debians_cron_with_dash(deb: Path) -> None:
    """Dash stays as the first process of the line until the job has ended."""
    with bare_machines(deb, ADDRESSES[:2]) as nodes:
        for node in nodes:
            node.do(f"dpkg --install {SHARED}/{PACKAGE}", within_s=TIMEOUT_S)
        assert_lines_claim_and_are_watched(nodes, Cron("cron", "dash"))


@pytest.mark.needs("busybox-crond")
def test_lines_claim_and_are_watched_under_busybox(deb: Path) -> None:
    """The shell is a child of the daemon itself, and both are the same program."""
    with bare_machines(deb, ADDRESSES[:2]) as nodes:
        for node in nodes:
            node.do(f"dpkg --install {SHARED}/{PACKAGE} && rm /usr/sbin/cron", within_s=TIMEOUT_S)
            node.write("/etc/systemd/system/busybox-crond.service", BUSYBOX_UNIT)
        assert_lines_claim_and_are_watched(nodes, Cron("busybox-crond", "busybox"))


@pytest.mark.stage("debian13")
def test_lines_claim_and_are_watched_under_cronie_with_bash_on_debian13(
    debian13_root: Path, deb: Path
) -> None:
    """Bash replaces itself with the last command of a line."""
    with debian_machines(debian13_root, deb, *ADDRESSES[:2]) as nodes:
        for node in nodes:
            node.do(f"apt-get install cronie {SHARED}/{PACKAGE} && systemctl stop cronie", within_s=TIMEOUT_S)
        assert_lines_claim_and_are_watched(nodes, Cron("cronie", "bash"))
