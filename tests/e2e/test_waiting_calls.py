"""A follower's waiting call moves the leadership away from a failed cron, with real cron daemons."""

import signal

import pytest

from tests.support.cron_cluster import CronCluster, CronNode, RecordedRun, cron_cluster, needs_cron_cluster
from tests.support.polling import until

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(400)]

CRONTAB = """\
* * * * * root leader once plain -- record plain
SHELL=/usr/bin/leader-once
* * * * * root record shell
"""
JOBS = ("plain", "shell")


def wait_for_runs(cluster: CronCluster, minute: int, node: CronNode) -> None:
    """Wait until both jobs have run on this node in this minute, and check that no run was repeated."""
    run, timeout_s = RecordedRun(minute, node.name), minute * 60 + 40 - cluster.time()
    until(lambda: all(run in cluster.runs(job) for job in JOBS), f"{node} runs both jobs", timeout_s)
    for job in JOBS:
        minutes = [recorded.minute for recorded in cluster.runs(job)]
        assert len(minutes) == len(set(minutes))


@pytest.mark.parametrize("lease", ["5s", "20s"])
def test_default_wait_outlasts_the_handover_from_a_hung_cron(lease: str) -> None:
    """These are the lease of `leader setup` and the longest lease at which no run may be lost."""
    with cron_cluster(CRONTAB, "ab", lease=lease) as cluster:
        leader = cluster.start(minute_in_s=55)
        (follower,) = cluster.others(leader)
        leader.signal_cron(signal.SIGSTOP)
        wait_for_runs(cluster, cluster.next_minute(), follower)
        leader.wait_for_log(f"cron on {leader} did not start a due job")


def test_leader_without_a_crontab_scan_hands_over_when_its_cron_dies() -> None:
    """The agents see neither cron nor its files, as if it ran in another container."""
    with cron_cluster(CRONTAB, "ab", lease="5s") as cluster:
        for node in cluster.nodes.values():
            node.environment["LEADER_CRON_ROOT"] = "none"
        leader = cluster.start(minute_in_s=30)
        (follower,) = cluster.others(leader)
        minute = cluster.next_minute()
        wait_for_runs(cluster, minute, leader)
        leader.stop_cron()
        wait_for_runs(cluster, minute + 1, follower)
