"""Single decisions of the alert engine: which node sends, what is stored again, and what is held back."""

from dataclasses import replace

import pytest

from leader.alerts.alert_log import AlertLog
from leader.alerts.engine import AlertEngine
from leader.alerts.notification_policy import Alert, AlertDeliveryRecord
from leader.alerts.resolution import find_resolution
from leader.alerts.tables import BASELINE_KEY, SharedAlertEngineState
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.steps import run_at_once
from leader.model.gap import late_nonce_prefix
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.stop_causes import CANCELLED_WAIT_CODE
from leader.problems.job_problems import UNKNOWN_LINE
from leader.problems.model import AlertResolution, Problem
from tests.simulation.alert_cluster import START_MS, AlertCluster, CronEntry

FAILED = Problem("failed", "pay failed", election="default", job="pay", run="first")
SERVER_DOWN = Problem("server-down", "a server is down")
ALARM = {"pager": AlertDeliveryRecord(1, "first", False, START_MS)}


@pytest.fixture
def cluster():
    """Provide three settled nodes, of which a leads."""
    return AlertCluster([])


def recovered(problem, **fields):
    """Return an alert whose recovery is due."""
    return Alert(problem, START_MS, **fields).resolved(AlertResolution.RECOVERED, START_MS)


@pytest.mark.parametrize(
    ("changes", "is_rewritten"),
    [
        ({}, True),
        ({"kind": "missed"}, False),
        ({"kind": "missed", "run": "second"}, True),
        ({"job_alias": UNKNOWN_LINE}, False),
        ({"job_alias": UNKNOWN_LINE, "run": "second"}, True),
    ],
    ids=str,
)
def test_alert_keeps_its_description_of_a_run_that_may_have_lost_details(cluster, changes, is_rewritten):
    """The cause of a miss may have been repaired since, or the job's line removed."""
    cluster.tables.put(Alert(FAILED, START_MS))
    cluster.machines["a"].engine._raise_alert(cluster.state("a"), replace(FAILED, fault="new", **changes), 0)
    assert (cluster.tables.find(FAILED).problem.fault == "new") is is_rewritten


@pytest.mark.parametrize("is_resolved", [False, True])
def test_alert_about_undelivered_alerts_is_rewritten_only_to_reopen_it(cluster, is_resolved):
    """Its message changes at every check."""
    problem = Problem("undelivered", "for 5m")
    cluster.tables.put(recovered(problem) if is_resolved else Alert(problem, START_MS))
    cluster.machines["a"].engine._raise_alert(cluster.state("a"), replace(problem, fault="for 6m"), 0)
    assert cluster.tables.find(problem).problem.fault == ("for 6m" if is_resolved else "for 5m")


@pytest.mark.parametrize("is_detected", [False, True])
def test_recovery_is_not_sent_once_its_problem_is_back(cluster, is_detected):
    """The alert is reopened only after the problem's delay."""
    engine = cluster.machines["a"].engine
    cluster.tables.put(recovered(SERVER_DOWN, deliveries=ALARM))
    engine.timers.begin_check([SERVER_DOWN.key] * is_detected, [], HOUR_MS)
    due = run_at_once(engine.due(cluster.state("a"), "pager", HOUR_MS))
    assert [entry.is_final for entry in due] == ([] if is_detected else [True])


@pytest.mark.parametrize(
    ("planned", "receivers", "is_closed", "is_sender"),
    [
        ("b", ["pager"], None, True),
        ("a", ["pager"], None, False),
        ("a", ["pager"], True, False),
        ("a", ["pager"], False, True),
        ("a", [], None, True),
    ],
    ids=["planned", "not planned", "has a closed alert", "has an open alert", "only logs"],
)
def test_lost_majority_is_reported_by_the_planned_nodes(cluster, planned, receivers, is_closed, is_sender):
    """Node b is asked."""
    problem = Problem("no-majority", "no majority", node="b")
    cluster.tables.baseline.put(BASELINE_KEY, SharedAlertEngineState(0, outage_senders=(planned,)))
    if is_closed is not None:
        cluster.tables.put(Alert(problem, START_MS, is_closed=is_closed))
    assert AlertEngine(cluster.tables, receivers).senders.is_sender(cluster.state("b"), problem) is is_sender


def test_local_problem_of_a_dead_node_is_taken_over_only_by_a_settled_node(cluster):
    """Just after its start, a node may not have seen the other one yet."""
    problem = Problem("no-majority", "no majority", node="b")
    assert not cluster.machines["a"].engine.senders.is_sender(cluster.state("a"), problem)
    cluster.power_off("b")
    state, started = cluster.state("a"), AlertEngine(cluster.tables, ["pager"])
    for uptime_ms, is_sender in ((HOUR_MS, False), (HOUR_MS + 1, False), (HOUR_MS + MINUTE_MS, True)):
        run_at_once(started.update(state, [], uptime_ms))
        assert started.senders.is_sender(state, problem) is is_sender


@pytest.mark.parametrize(
    ("alert", "had_command", "is_closed"),
    [
        (recovered(FAILED), False, True),
        (recovered(FAILED), True, False),
        (recovered(Problem("service-moved", "moved")), True, False),
        (recovered(SERVER_DOWN, deliveries=ALARM), True, False),
        (recovered(SERVER_DOWN), True, True),
    ],
    ids=["no command", "job", "event", "sent alarm", "unsent alarm"],
)
def test_logged_alert_stays_open_only_for_a_command_that_needs_it(cluster, alert, had_command, is_closed):
    """The only node with an alert command may be rebooting."""
    cluster.tables.baseline.put(BASELINE_KEY, SharedAlertEngineState(0, outage_senders=("b",) * had_command))
    cluster.tables.put(alert)
    cluster.machines["a"].engine._close_logged_alert(cluster.state("a"), alert)
    assert cluster.tables.find(alert.problem).is_closed is is_closed


@pytest.mark.parametrize(
    ("before", "after", "is_synced", "changes"),
    [
        (None, Alert(SERVER_DOWN, 0), True, ["opened"]),
        (None, Alert(SERVER_DOWN, 0), False, []),
        (None, Alert(Problem("no-majority", "own", node="a"), 0), False, ["opened"]),
        (None, Alert(Problem("no-majority", "foreign", node="b"), 0), False, []),
        (None, Alert(Problem("cron-down", "not local", node="a"), 0), False, []),
        (None, recovered(FAILED), True, ["opened", "ended"]),
        (None, Alert(FAILED, 0).withdrawn(0), True, []),
        (Alert(FAILED, 0), Alert(FAILED, 0), True, []),
        (Alert(FAILED, 0), recovered(FAILED), True, ["ended"]),
        (Alert(FAILED, 0, 2), Alert(FAILED, 0, 2).withdrawn(0), True, ["ended"]),
    ],
)
def test_each_opening_and_end_is_logged_once(cluster, caplog, before, after, is_synced, changes):
    """Before the first sync, only the node's own problems are known to be new."""
    caplog.set_level("INFO", logger="leader")
    alert_log, state = AlertLog(cluster.tables), replace(cluster.state("a"), is_synced=is_synced)
    if before:
        cluster.tables.put(before)
    run_at_once(alert_log.begin_check(state))
    cluster.tables.put(after)
    run_at_once(alert_log.end_check(state))
    assert [record.fields["alert"] for record in caplog.records] == changes


@pytest.mark.parametrize(
    ("kind", "state", "code", "rerun_state", "resolution"),
    [
        ("interrupted", "stopped", CANCELLED_WAIT_CODE, "done", AlertResolution.RECOVERED),
        ("interrupted", "stopped", CANCELLED_WAIT_CODE, "running", None),
        ("stopped", "stopped", CANCELLED_WAIT_CODE, "done", None),
        ("interrupted", "stopped", 75, "done", None),
        ("interrupted", "running", 0, "running", None),
    ],
)
def test_successful_rerun_ends_the_alert_of_a_wait_that_is_cancelled_later(
    kind, state, code, rerun_state, resolution
):
    """The first run has waited on a silent node for an hour. Its rerun came after five minutes."""
    cluster = AlertCluster([CronEntry("pay", daily_at=600)], "a")
    first = JobHistoryEntry("first", state, "a", 1, START_MS, START_MS, HOUR_MS, code)
    nonce = late_nonce_prefix(5 * MINUTE_MS) + "x"
    rerun = JobHistoryEntry(nonce, rerun_state, "a", 1, START_MS, START_MS + 5 * MINUTE_MS)
    cluster.jobs[FAILED.job_key] = JobHistory(FAILED.job_key, (rerun, first))
    assert find_resolution(cluster.state("a"), replace(FAILED, kind=kind, at_ms=START_MS)) is resolution
