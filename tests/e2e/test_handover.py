"""`leader is-leader && job` under real cron, when a hand-over, a drain or a restart of cron meets a run."""

from collections.abc import Iterator

import pytest

from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode, cron_cluster, needs_cron_cluster
from tests.support.job_api import problem_kinds, status_of
from tests.support.kernel import PLAIN_SUCCESS
from tests.support.polling import until

pytestmark = [pytest.mark.stage("cron"), needs_cron_cluster, pytest.mark.timeout(300)]
CRONTAB = "* * * * * root LEADER_JOB=job leader is-leader && record job\n"
WINDOW_END_S = 10


@pytest.fixture
def cluster() -> Iterator[CronCluster]:
    """Two nodes that are not started yet."""
    with cron_cluster(CRONTAB, "ab", lease="6s") as nodes:
        yield nodes


def start(cluster: CronCluster, lead_s: float) -> tuple[CronNode, int]:
    """Start the cluster, and return its leader and a minute, `lead_s` before that minute."""
    cluster.start(22)
    for node in cluster.nodes.values():
        node.wait_for_log("crontabs scanned")
    minute = int((cluster.time() + lead_s) // MINUTE_S) + 1
    cluster.sleep_until(minute, -lead_s)
    return cluster.nodes[cluster.wait_for_leader().name], minute


def test_stop_waits_for_due_cron_line(cluster: CronCluster) -> None:
    """The old leader runs the line, and the new one knows of that run."""
    leader, minute = start(cluster, 2.5)
    assert leader.stop() == 0
    assert cluster.time() >= minute * MINUTE_S + WINDOW_END_S
    successor = cluster.wait_for_leader(other_than=leader)
    cluster.sleep_until(minute, 20)
    assert [run.node for run in cluster.runs("job") if run.minute == minute] == [leader.name]
    until(lambda: status_of(successor, "job")["recent"][0] == PLAIN_SUCCESS, "the successor shows the run")
    assert status_of(successor, "job")["last_result"]["node"] == leader.name
    assert "missed" not in problem_kinds(successor)


def test_follower_starts_the_run_that_a_cron_restart_across_the_minute_skips(cluster: CronCluster) -> None:
    """A new daemon starts no job of the minute in which it was started."""
    leader, minute = start(cluster, 6)
    cluster.sleep_until(minute, -0.3)
    leader.stop_cron()
    cluster.sleep_until(minute, 0.2)
    leader.start_cron()
    (follower,) = cluster.others(leader)
    cluster.sleep_until(minute, 50)
    assert [run.node for run in cluster.runs("job") if run.minute >= minute] == [follower.name]
    assert status_of(follower, "job")["recent"][0] == PLAIN_SUCCESS
    assert "missed" not in problem_kinds(follower)


@pytest.mark.parametrize("command", ["pause", "step-down"])
def test_drain_requested_by_a_line_through_timeout_waits_only_for_the_other_line(
    cluster: CronCluster, command: str
) -> None:
    """`timeout` moves the command out of the line's process group, and no variable names the job."""
    release = cluster.directory / "release"
    for node in cluster.nodes.values():
        node.write_crontab(
            f"* * * * * root LEADER_JOB=slow leader is-leader && until [ -e {release} ]; do sleep 0.2; done\n"
            f"* * * * * root LEADER_JOB=patch leader is-leader && sleep 5 && "
            f"timeout 50 leader {command} --drain && record drained\n"
        )
    leader = cluster.start(minute_in_s=30)
    minute = cluster.next_minute()
    cluster.sleep_until(minute, WINDOW_END_S + 5)
    until(
        lambda: "draining, and waits for job slow to end" in leader.query("status").output, "the drain waits"
    )
    assert all(status_of(leader, job)["running"] for job in ("slow", "patch"))
    assert leader.leads()

    release.touch()
    (drained,) = until(lambda: cluster.runs("drained"), "the drain succeeds")
    assert drained.node == leader.name
    successor = cluster.wait_for_leader(other_than=leader)
    until(lambda: status_of(successor, "patch")["recent"][0] == PLAIN_SUCCESS, "the line's run has ended")
