"""When a recovery or a late start waits for news of other jobs, and when one message is enough."""

from types import SimpleNamespace

import pytest

from leader.alerts.held_recoveries import LateStartBatch
from leader.alerts.notification_policy import Alert, Notification
from leader.alerts.timers import ProblemTimers
from leader.base.durations import DAY_MS, MINUTE_MS
from leader.base.steps import run_at_once
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from tests.simulation.alert_cluster import AlertCluster, CronEntry, update_engine
from tests.unit.alerts.cluster_steps import NIGHT, SYNC, mute, sent

MAIL = CronEntry("mail", 5)
NOW_MS = 20_000 * DAY_MS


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


def notification(kind, job, minutes_ago):
    """Return the first notification about a job's problem."""
    at_ms = NOW_MS - minutes_ago * MINUTE_MS
    alert = Alert(Problem(kind, f"{job}: {kind}", job=job, at_ms=at_ms), at_ms)
    return Notification(alert, reports_problem=True, is_final=kind == ProblemKind.LATE_START)


def sent_while_alarm_is_expected(*message):
    """Return the notifications of a message that leave at once, although an alarm may follow soon."""

    def expects_alarm():
        yield
        return True

    timers = ProblemTimers(lambda _: None)
    timers.begin_check(detected=(), awaiting_late_start=[("failed", "other")], uptime_ms=0)
    batch = LateStartBatch(SimpleNamespace(now_ms=NOW_MS, jobs={}), "pager", timers)
    return run_at_once(batch.filter_message(list(message), expects_alarm))


@pytest.mark.parametrize(("minutes_ago", "is_sent"), [(14, False), (16, True)])
def test_late_start_waits_at_most_fifteen_minutes_for_an_expected_alarm(minutes_ago, is_sent):
    """The alarm never comes."""
    late_start = notification(ProblemKind.LATE_START, "pay", minutes_ago)
    assert sent_while_alarm_is_expected(late_start) == ([late_start] if is_sent else [])


def test_waiting_late_start_is_sent_together_with_an_alarm():
    """Otherwise it would need a message of its own later."""
    late_start = notification(ProblemKind.LATE_START, "pay", minutes_ago=1)
    alarm = notification(ProblemKind.FAILED, "dump", minutes_ago=0)
    assert sent_while_alarm_is_expected(late_start, alarm) == [late_start, alarm]
