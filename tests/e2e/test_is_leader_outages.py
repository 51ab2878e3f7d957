"""A lost `is-leader` run is reported even if the next leader saw no fault, and a reload is not."""

import json
import re
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.support.cron_cluster import MINUTE_S, CronCluster, CronNode, cron_cluster, needs_cron_cluster
from tests.support.polling import until

pytestmark = [needs_cron_cluster, pytest.mark.slow, pytest.mark.timeout(180)]
CRONTAB = "* * * * * root leader is-leader && record job\n"
EVENT = "scheduled jobs may not have run"
SCANNED = "crontabs scanned"


@pytest.fixture
def cluster() -> Iterator[CronCluster]:
    """Two nodes that are not started yet. Only a node with an alert command stores alerts."""
    with cron_cluster(CRONTAB, "ab", lease="4s") as cluster:
        settings = replace(cluster.settings, more=f"[jobs]\non_trouble = {json.dumps(['true'])}")
        for node in cluster.nodes.values():
            node.configure(settings)
        yield cluster


def has_saved(node: CronNode, text: str) -> bool:
    """Return whether the node's copy of the shared records contains this text."""
    return any(text in file.read_text() for file in node.state.glob("records-*.log"))


def confirmed_ms(node: CronNode) -> int:
    """Return the time of the latest checkpoint that the node has saved."""
    (file,) = node.state.glob("records-*.log")
    return max(map(int, re.findall(r'(?m)^is-leader-checks/.*"checked_ms":(\d+),', file.read_text())))


def start(cluster: CronCluster, minute_in_s: int = 22, min_lead_s: int = 3) -> tuple[CronNode, CronNode, int]:
    """Start the nodes, and wait until both have saved a checkpoint.

    Return the leader, the follower and the first minute that is at least `min_lead_s` away.
    """
    leader = cluster.start(minute_in_s)
    (follower,) = cluster.others(leader)
    for table in ("is-leader-checks/", "is-leader-lines/"):
        until(lambda table=table: has_saved(leader, table) and has_saved(follower, table), "a checkpoint")
    return leader, follower, int((cluster.time() + min_lead_s) // MINUTE_S) + 1


def assert_loss_is_reported(cluster: CronCluster, reporter: CronNode, minute: int) -> None:
    """Check that the minute's run was lost, and that `reporter` raised one alert."""
    reporter.wait_for_log(EVENT)
    until(lambda: has_saved(reporter, "(/etc/cron.d/jobs:1) may not have run"), "the alert is stored")
    assert minute not in [run.minute for run in cluster.runs("job")]
    assert cluster.logs().count(EVENT) == 1


def test_returning_node_reports_run_lost_in_outage(cluster: CronCluster) -> None:
    """Two servers restart empty. The third holds a released record, whose age is unknown to that node."""
    outage_lead_s = 8  # the lease must expire before cron calls, even if the kills are slow
    survivor, returning, minute = start(cluster, minute_in_s=27, min_lead_s=outage_lead_s)
    assert cluster.quorum is not None
    cluster.sleep_until(minute, -outage_lead_s)
    returning.kill()
    for index in (1, 2):
        cluster.quorum.kill(index)
    cluster.sleep_until(minute, 5)
    until(survivor.denies_leadership, "the leader has lost its majority")
    survivor.kill()  # so that it cannot win, and cannot pass on what it observed
    cluster.quorum.start()
    returning.start()
    assert_loss_is_reported(cluster, returning, minute)


def test_run_lost_to_unpublished_cron_failure_is_reported(cluster: CronCluster) -> None:
    """The leader renews its lease through the first seconds of the minute, and the follower is down."""
    leader, follower, minute = start(cluster)
    cluster.sleep_until(minute, -3)
    follower.kill()
    cluster.sleep_until(minute, -0.5)
    leader.stop_cron()
    cluster.sleep_until(minute, 4)
    assert leader.stop() == 0
    follower.start()
    assert_loss_is_reported(cluster, follower, minute)


def test_line_added_during_outage_hides_no_run_of_another_line(cluster: CronCluster) -> None:
    """The next leader gets the edited crontab after the lost run, so all its lines look new."""
    leader, follower, minute = start(cluster, minute_in_s=50, min_lead_s=10)
    assert cluster.quorum is not None
    for node in (follower, leader):
        node.kill()
    cluster.skip_to_minute(50, at_least=minute + 1)
    for index in (1, 2):
        cluster.quorum.kill(index)
    # File times are not on the cluster's shifted clock, so the agent must see the crontab appear.
    follower.remove_crontab()
    scans = follower.log().count(SCANNED)
    follower.start()
    until(lambda: follower.log().count(SCANNED) > scans, "the agent finds no crontab")
    follower.write_crontab(f"{CRONTAB}0 3 29 2 * root leader is-leader && record added\n")
    until(lambda: follower.log().count(SCANNED) > scans + 1, "the agent finds the edited crontab")
    cluster.quorum.start()
    assert_loss_is_reported(cluster, follower, minute)


def test_reload_waits_for_due_line_and_causes_no_report(cluster: CronCluster) -> None:
    """The leader confirms the minute before it reloads, so its successor has nothing to report either."""
    settings = replace(cluster.settings, lease="10s")  # so that the term survives a slow reload
    for node in cluster.nodes.values():
        node.configure(settings)
    leader, follower, minute = start(cluster, minute_in_s=30)
    cluster.sleep_until(minute, -0.1)
    leader.reload()
    leader.wait_for_log("the hand-over waits until")
    until(lambda: confirmed_ms(follower) >= minute * MINUTE_S * 1000, "the minute is confirmed")
    until(leader.leads, "the reloaded agent resumes its term")
    assert leader.stop() == 0
    until(follower.leads, "the follower takes over")
    until(lambda: has_saved(follower, f'"node":"{follower}","checked_ms"'), "it continues the checkpoint")
    assert follower.stop() == 0
    assert EVENT not in cluster.logs()


@pytest.mark.timeout(240)  # it waits for two minutes to begin, or three if a slow start misses the first
def test_stop_confirms_the_minute_and_crash_does_not(cluster: CronCluster) -> None:
    """A stop that waited for the due line causes no report. A crash before the wait would end does."""
    leader, follower, minute = start(cluster)
    cluster.sleep_until(minute, -1)
    assert leader.stop() == 0
    until(lambda: has_saved(follower, f'"node":"{follower}","checked_ms"'), "it continues the checkpoint")
    assert EVENT not in cluster.logs()

    leader.start()
    cluster.sleep_until(minute + 1, 5)
    crashed = cluster.wait_for_leader()  # a stall during the long wait may have moved the leadership back
    crashed.kill()
    (survivor,) = cluster.others(crashed)
    survivor.wait_for_log(EVENT)
