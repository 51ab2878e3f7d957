"""A job's second incident gets its own alarm, and a killed run is never only "resolved"."""

from dataclasses import replace

import pytest

from leader.alerts.clauses import Urgency, describe_notification
from leader.alerts.job_alerts import has_recovered_between
from leader.alerts.notification_policy import Alert, Notification
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.problems.model import AlertResolution, Problem
from tests.simulation.alert_cluster import AlertCluster, CronEntry

KEY = "pay", "default"


@pytest.fixture
def cluster():
    """Provide a cluster with two jobs for every minute."""
    return AlertCluster([CronEntry("pay", 1), CronEntry("sync", 1)])


def play(cluster, *steps) -> list[str]:
    """Let `pay` end in each state for some minutes, and return the summaries of the last step."""
    for state, minutes in steps:
        cluster.summaries.clear()
        cluster.results["pay"] = state
        cluster.run(minutes)
    return cluster.summaries


def state_with(cluster, run_state: str, at_ms: int):
    """Return a cluster state in which `pay` has one run."""
    run = JobHistoryEntry("run", run_state, "a", 1, at_ms, at_ms)
    return replace(cluster.state("a"), jobs={KEY: JobHistory(KEY).with_runs([run])})


@pytest.mark.parametrize("hold", ["flapping", "another failing job"])
@pytest.mark.parametrize(("second", "alarms"), [("interrupted", 1), ("stopped", 1), ("failed", 0)])
def test_failure_during_a_held_recovery_is_sent_only_if_its_kind_differs(cluster, hold, second, alarms):
    """The first hold delays a resolved alert, and the second keeps it open."""
    if hold == "flapping":
        play(cluster, ("failed", 3), ("done", 3))
    else:
        cluster.results["sync"] = "failed"
    play(cluster, ("failed", 3))
    assert play(cluster, ("done", 3)) == []
    assert len(play(cluster, (second, 4))) == alarms


def test_failure_of_another_kind_without_a_recovery_sends_no_second_alarm(cluster):
    """The job's earlier successes do not count."""
    assert play(cluster, ("failed", 3), ("stopped", 4)) == []


@pytest.mark.parametrize(
    ("run_state", "at_ms", "expected"),
    [
        ("done", 100, False),
        ("done", 101, True),
        ("done", 200, True),
        ("done", 201, False),
        ("failed", 150, False),
    ],
)
def test_only_a_success_between_two_failures_is_a_recovery(cluster, run_state, at_ms, expected):
    """A later one does not separate them."""
    earlier, later = (Problem("failed", "", election="default", job="pay", at_ms=ms) for ms in (100, 200))
    assert has_recovered_between(state_with(cluster, run_state, at_ms), earlier, later) is expected


def test_second_incident_joins_an_alert_that_is_still_unsent():
    """It keeps waiting for its batch."""
    alert = Alert(Problem("failed", "", job="pay"), 0)
    assert alert.reopened(Problem("stopped", "", job="pay"), 1, has_recovered=True).episode == 1


@pytest.mark.parametrize(
    ("kind", "variant", "run_state", "resolution", "urgency"),
    [
        ("interrupted", "", "interrupted", "recovered", Urgency.HEALS_ITSELF),
        ("stopped", "", "stopped", "recovered", Urgency.HEALS_ITSELF),
        ("failed", "", "failed", "recovered", Urgency.RESOLVED),
        ("stopped", "not-started", "stopped", "recovered", Urgency.RESOLVED),
        ("interrupted", "", "done", "recovered", Urgency.RESOLVED),
        ("interrupted", "", "interrupted", "cleared", Urgency.RESOLVED),
    ],
)
def test_only_message_about_a_killed_run_is_an_alarm(cluster, kind, variant, run_state, resolution, urgency):
    """A run that never began, ended well after all, or was cleared by an operator needs none."""
    problem = Problem(kind, "", election="default", job="pay", run="run", variant=variant)
    alert = Alert(problem, 0).resolved(AlertResolution(resolution), 1)
    notification = Notification(alert, reports_problem=True, is_final=True)
    state = state_with(cluster, run_state, cluster.now_ms)
    assert describe_notification(state, notification, had_outage=False).urgency is urgency


def test_summary_of_a_killed_job_that_has_succeeded_since_does_not_begin_with_resolved(cluster):
    """One message reports both."""
    play(cluster, ("stopped", 1))
    assert play(cluster, ("done", 5)) == ["prod: pay did not finish, and has succeeded since"]
