"""The migration examples: the old, transitional and new lines, run on two nodes at the same tick.

`cronlock` and `consul` are not available to the tests, so only their replacement lines are run.
"""

import re
import subprocess
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.examples.as_told import environment_of, shell
from tests.examples.job_resources import USER
from tests.support.agents import Cluster, Node, quorum_of
from tests.support.doctor import check_text
from tests.support.examples import example
from tests.support.polling import until
from tests.unit.doctor.crontab_cases import HOST

pytestmark = pytest.mark.xdist_group("examples")
SET_NX = "moving/from-set-nx.crontab"
CRONLOCK = "moving/from-cronlock.crontab"
CONSUL_LOCK = "moving/from-consul-lock.crontab"
ALL = [SET_NX, CRONLOCK, CONSUL_LOCK]
ENTRY = re.compile(r"(?:@reboot|[^\s#]\S* \S+ \S+ \S+ \S+)  +(.*)")


def commands(path: str, prefix: str) -> list[str]:
    """Return the commands of the lines with this prefix: `#` for old and transitional lines, none for new."""
    lines = [
        line.removeprefix(prefix)
        for line in example(path).read_text().splitlines()
        if line.startswith(prefix)
    ]
    return [match[1] for match in map(ENTRY.fullmatch, lines) if match]


class Job:
    """A job that records each start."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._notes = directory / "notes"
        self._notes.touch()
        for name, wait in (("report.sh", ""), ("send-mail-for-ever", "exec sleep infinity\n")):
            script = directory / name
            script.write_text(f'#!/bin/sh\necho "$LEADER_NODE" >>{self._notes}\n{wait}')
            script.chmod(0o755)

    def starts(self) -> list[str]:
        """Return the node of each start. The name is empty for a start by an old line."""
        return self._notes.read_text().splitlines()

    def line(self, command: str, port: int = 0) -> str:
        """Adapt a command to start this job, with a unique job name and the Redis server at `port`."""
        line = command.replace("/usr/local/bin/", f"{self.directory}/")
        line = line.replace("once report", f"once report-{self.directory.name}")
        return line.replace("-h redis.example.org", f"-h 127.0.0.1 -p {port}")


@pytest.fixture
def job(tmp_path: Path) -> Job:
    """Return a job that has not been started yet."""
    return Job(tmp_path)


def run_concurrently(nodes: Sequence[Node], lines: Sequence[str]) -> None:
    """Run each line on the corresponding node, all at the same time."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(shell, nodes, lines))


@pytest.fixture
def nodes(agents: Cluster) -> list[Node]:
    """Return both nodes, the leader first."""
    leader = agents.settle()
    return [leader, *agents.others(leader)]


@pytest.mark.parametrize("path", ALL)
def test_doctor_finds_no_problem_in_migrated_crontab(path: str) -> None:
    """It only notes that cron mails the output."""
    assert commands(path, "#")
    assert {finding.code for finding in check_text(USER, example(path).read_text(), (), HOST)} == {
        "crontab-mailed"
    }


@pytest.mark.parametrize("path", ALL)
def test_migrated_line_starts_job_only_on_leader(path: str, nodes: list[Node], job: Job) -> None:
    """Both nodes run the line."""
    run_concurrently(nodes, [job.line(commands(path, "")[0])] * 2)
    assert job.starts() == [nodes[0].name]


@pytest.mark.needs("redis-cli")
def test_set_nx_repeats_job_after_data_loss_but_once_does_not(nodes: list[Node], job: Job) -> None:
    """As the example explains, the single server loses its data between the calls of two nodes."""
    with quorum_of(1, transport="tcp") as server:
        port = int(server.urls[0].rpartition(":")[2].partition("/")[0])
        before, transitional = (job.line(command, port) for command in commands(SET_NX, "#"))
        run_concurrently(nodes, [before, before])
        assert job.starts() == [""]
        server.execute(0, "FLUSHALL")
        shell(nodes[1], before)
        assert job.starts() == ["", ""]
        run_concurrently(nodes, [transitional, transitional])
        assert job.starts() == ["", ""], "the old line took the lock first"
    shell(nodes[1], job.line(commands(SET_NX, "")[0]))
    assert job.starts() == ["", ""], "the tick is taken"


@pytest.mark.needs("redis-cli")
@pytest.mark.parametrize("first", ["before", "transitional"])
def test_gradual_migration_never_starts_job_twice(nodes: list[Node], job: Job, first: str) -> None:
    """It does not matter whether the old or the transitional line runs first."""
    with quorum_of(1, transport="tcp") as server:
        port = int(server.urls[0].rpartition(":")[2].partition("/")[0])
        before, transitional = (job.line(command, port) for command in commands(SET_NX, "#"))
        calls: list[Callable[[], object]] = [
            lambda: shell(nodes[1], before),
            lambda: shell(nodes[0], transitional),
        ]
        for call in calls if first == "before" else reversed(calls):
            call()
    assert job.starts() == ["" if first == "before" else nodes[0].name]


def test_consul_lock_replacement_runs_on_leader_and_fails_over(
    nodes: list[Node], job: Job, agents: Cluster
) -> None:
    """The command runs as long as its node leads, and then on the next leader."""
    line = job.line(commands(CONSUL_LOCK, "")[1])
    running = [subprocess.Popen(["sh", "-c", f"exec {line}"], env=environment_of(node)) for node in nodes]
    try:
        until(lambda: job.starts() == [nodes[0].name], "the command runs on the leader")
        nodes[0].stop()
        until(lambda: job.starts() == [node.name for node in nodes], "the command runs on the next leader")
    finally:
        for process in running:
            process.terminate()
            process.wait()
    assert agents.wait_for_leader() is nodes[1]
