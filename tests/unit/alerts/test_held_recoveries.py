"""When a job's recovery waits for the jobs that failed with it, and when one message is enough."""

import pytest

from leader.base.steps import run_at_once
from tests.simulation.alert_cluster import AlertCluster, CronEntry, update_engine
from tests.unit.alerts.test_engine import NIGHT, SYNC, sent
from tests.unit.alerts.test_mute_policy import mute

MAIL = CronEntry("mail", 5)


def after_outage(other=MAIL, minutes=10):
    """Return a cluster in which two jobs have failed, and `sync` is about to succeed again."""
    cluster = AlertCluster([SYNC, other])
    cluster.results = {"sync": "failed", other.job: "failed"}
    assert sent(cluster, minutes) == ["failed", "failed"]
    del cluster.results["sync"]
    return cluster


def test_recoveries_leave_together_when_the_last_job_succeeds():
    """They do not wait for the rest of the 15 minutes."""
    cluster = after_outage()
    assert sent(cluster, 5) == []
    cluster.results.clear()
    cluster.run(3)
    assert cluster.summaries[1:] == ["prod: resolved: mail and sync have recovered"]


@pytest.mark.parametrize("next_leader", ["a", "b"])
def test_recovery_waits_at_most_fifteen_minutes(next_leader):
    """A change of sender does not restart the time."""
    cluster = after_outage(CronEntry("mail", 1))
    assert sent(cluster, 8) == []
    cluster.leader = next_leader
    assert sent(cluster, 8) == []
    assert sent(cluster, 1) == ["recovered"]


def test_recovery_does_not_wait_for_a_job_that_is_not_due_in_time():
    """That job runs again tomorrow."""
    assert sent(after_outage(NIGHT), 2) == ["recovered"]


@pytest.mark.parametrize(("mute_minutes", "expected"), [(60, ["recovered"]), (1, [])])
def test_recovery_does_not_wait_for_a_muted_job(mute_minutes, expected):
    """It does wait if the mute has ended."""
    cluster = after_outage()
    mute(cluster, mute_minutes, "mail")
    assert sent(cluster, 2) == expected


def test_recovery_does_not_wait_for_an_old_failure():
    """It has another cause."""
    cluster = AlertCluster([SYNC, MAIL])
    cluster.results["mail"] = "failed"
    cluster.run(70)
    cluster.results["sync"] = "failed"
    cluster.run(3)
    del cluster.results["sync"]
    assert sent(cluster, 2) == ["recovered"]


def test_recovery_does_not_wait_for_a_job_that_fails_only_afterwards():
    """The two were never failing at the same time."""
    cluster = AlertCluster([SYNC, CronEntry("mail", 1)])
    cluster.results = {"sync": "failed"}
    cluster.run(3)
    cluster.results = {"mail": "failed"}
    assert sent(cluster, 2) == ["failed", "recovered"]


def test_held_recovery_gets_no_reminder():
    """The job that still fails gets its own."""
    cluster = after_outage(minutes=55)
    assert sent(cluster, 10) == ["failed"]
    assert cluster.summaries[-1] == "prod: mail failed on a"


def test_failure_during_the_wait_cancels_the_recovery():
    """The receiver has only been told that the job fails."""
    cluster = after_outage()
    cluster.run(5)
    cluster.results["sync"] = "failed"
    assert sent(cluster, 20) == []


def test_failure_during_the_delivery_of_a_healed_one_is_reported():
    """The recorded delivery must not close the alert."""
    cluster = AlertCluster([SYNC], "a")
    engine, cluster.is_receiver_up = cluster.machines["a"].engine, False
    for result in ("failed", "done"):
        cluster.results["sync"] = result
        cluster.run(1)
    uptime_ms = cluster.now_ms - cluster.machines["a"].booted_ms
    (healed,) = run_at_once(engine.due(cluster.state("a"), "pager", uptime_ms))
    assert (healed.reports_problem, healed.is_final) == (True, True)
    cluster.record("sync", "failed", cluster.now_ms + 30_000)
    update_engine(engine, cluster.state("a"), uptime_ms)
    run_at_once(engine.record_delivery("pager", [healed], cluster.now_ms))
    cluster.is_receiver_up = True
    assert sent(cluster, 1) == ["failed"]
