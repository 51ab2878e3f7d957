"""`leader is-leader && job` under real cron, when a hand-over or a restart of cron meets the due time."""

from collections.abc import Iterator

import pytest

from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode, cron_cluster, needs_cron_cluster

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(180)]
CRONTAB = "* * * * * root leader is-leader && record job\n"
WINDOW_END_S = 10
EVENT = "scheduled jobs may not have run"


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
    """The old leader runs the line, and no uncertain run is reported."""
    leader, minute = start(cluster, 2.5)
    assert leader.stop() == 0
    assert cluster.time() >= minute * MINUTE_S + WINDOW_END_S
    cluster.wait_for_leader(other_than=leader)
    cluster.sleep_until(minute, 20)
    assert [run.node for run in cluster.runs("job") if run.minute == minute] == [leader.name]
    assert EVENT not in cluster.logs()


def test_run_lost_to_a_cron_restart_across_the_minute_is_reported(cluster: CronCluster) -> None:
    """A new daemon starts no job of the minute in which it was started."""
    leader, minute = start(cluster, 6)
    cluster.sleep_until(minute, -0.3)
    leader.stop_cron()
    cluster.sleep_until(minute, 0.2)
    leader.start_cron()
    cluster.sleep_until(minute, 12)
    leader.wait_for_log(f"(/etc/cron.d/jobs:1) may not have run: cron on the leader {leader} was not running")
    assert minute not in [run.minute for run in cluster.runs("job")]
    assert cluster.logs().count(EVENT) == 1
    assert leader.leads()
