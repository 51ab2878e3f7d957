"""`leader pause` under real cron, when either the command or the agent is of the previous release."""

import shlex
import sys
from collections.abc import Iterator

import pytest

from tests.e2e.released import Release, shared_release
from tests.support.cron_cluster import MINUTE_S, CronCluster, cron_cluster, needs_cron_cluster
from tests.support.polling import until

pytestmark = [
    pytest.mark.stage("cron"),
    needs_cron_cluster,
    pytest.mark.needs("git"),
    pytest.mark.timeout(600),
]
CRONTAB = "* * * * * root leader is-leader && record report && sleep 600\n"
RUN_TIMEOUT_S = 150


@pytest.fixture
def release(tmp_path_factory: pytest.TempPathFactory) -> Release:
    """Return the previous release."""
    return shared_release(tmp_path_factory)


@pytest.fixture
def cluster() -> Iterator[CronCluster]:
    """Provide one node that has not started."""
    with cron_cluster(CRONTAB, "a", lease="10s") as booted:
        yield booted


def start_and_wait_for_job(cluster: CronCluster) -> int:
    """Return the minute of the job's first run, as soon as that has started."""
    cluster.start(minute_in_s=25)
    return until(lambda: cluster.runs("report"), "cron starts the job", RUN_TIMEOUT_S)[0].minute


@pytest.mark.parametrize(
    ("guard", "awaited"),
    [
        pytest.param("LEADER_JOB=report leader is-leader", "job report", id="claims"),
        pytest.param("leader is-leader --timeout 5s", "cron job sleep (user root, pid ", id="only asks"),
    ],
)
def test_drain_of_released_command_waits_for_the_is_leader_job(
    release: Release, cluster: CronCluster, guard: str, awaited: str
) -> None:
    """The agent does the waiting. The command also accepts its longer response."""
    node, pid_file = cluster.nodes["a"], cluster.directory / "pid"
    node.write_crontab(f"* * * * * root {guard} && echo $$ >>{pid_file} && record report && exec sleep 600\n")
    start_and_wait_for_job(cluster)
    drain = shlex.join([*release.command, "pause", "--drain", "--timeout"])
    ended = node.shell(f"{drain} 1s")
    assert ended.code == 1
    assert f"still waiting for {awaited}" in ended.stderr
    assert node.shell(f"kill $(cat {pid_file}) && {drain} 30s").code == 0


def test_pause_waits_for_the_due_line_of_a_released_agent(release: Release, cluster: CronCluster) -> None:
    """A drain then waits for the job that the line has started."""
    node = cluster.nodes["a"]
    node.program = release.command
    minute = start_and_wait_for_job(cluster)
    pause = shlex.join([sys.executable, "-m", "leader", "pause"])
    assert node.shell(pause).code == 0
    assert cluster.time() >= minute * MINUTE_S + 10
    ended = node.shell(f"{pause} --drain --force --timeout 1s")
    assert ended.code == 1
    assert "still waiting for cron job sleep (user root, pid " in ended.stderr
