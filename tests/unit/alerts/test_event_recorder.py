"""Alerts for events are stored without the alert service of the node that reports them."""

import json

import pytest

from leader.alerts.event_recorder import EventAlertRecorder, latest_reports_ms, reported_periods
from leader.alerts.records import ALERT_SCHEMA
from leader.base import clock
from leader.base.durations import HOUR_MS
from leader.membership.registry import NodeRegistry
from tests.simulation.alert_cluster import AlertCluster, MemoryTable

EVENT = {
    "event": "runs-uncertain",
    "election": "default",
    "term": 2,
    "jobs": "sync",
    "count": 1,
    "location": "/etc/cron.d/app:1",
    "since": "2026-01-31T01:59:58Z",
    "until": "2026-01-31T02:00:08Z",
    "reason": "sync was due",
}


def test_other_node_sends_event_of_leader_whose_alerts_are_down(monkeypatch: pytest.MonkeyPatch) -> None:
    """Node a leads, but is no notifier."""
    cluster = AlertCluster([])
    cluster.notifiers = "bc"
    monkeypatch.setattr(clock, "wall_ms", lambda: cluster.now_ms)
    EventAlertRecorder(cluster.tables.alerts, NodeRegistry(), has_receivers=True).on_event(EVENT)
    cluster.run(10)
    assert [entry.alert.problem.message for _, entry in cluster.messages] == ["sync was due"]


def test_event_is_stored_closed_if_no_node_has_an_alert_command() -> None:
    """A command that is added later must not get old events, but the job has a warning for an hour."""
    alerts = MemoryTable()
    EventAlertRecorder(alerts, NodeRegistry(), has_receivers=False).on_event(EVENT)
    (alert,) = alerts.values()
    assert alert.is_closed
    assert latest_reports_ms([alert], alert.raised_ms + HOUR_MS - 1) == {("sync", "default"): alert.raised_ms}
    assert not latest_reports_ms([alert], alert.raised_ms + HOUR_MS)


def test_stored_alert_has_the_reports_period_unless_an_older_agent_has_rewritten_it() -> None:
    """The period then ends when the alert was raised, and covers only the named jobs."""
    alerts = MemoryTable()
    EventAlertRecorder(alerts, NodeRegistry(), has_receivers=False).on_event(EVENT | {"count": 300})
    (alert,) = alerts.values()
    stored = json.loads(json.dumps(ALERT_SCHEMA.encode(alert)))
    (period,) = reported_periods([ALERT_SCHEMA.decode(stored)])
    assert (period.until_ms - period.since_ms, period.may_concern("other")) == (10_000, True)
    del stored["problem"]["period_ms"]
    (period,) = reported_periods([ALERT_SCHEMA.decode(stored)])
    assert (period.since_ms, period.until_ms) == (0, alert.raised_ms)
    assert (period.may_concern("sync"), period.may_concern("other")) == (True, False)


def test_malformed_event_is_logged_and_does_not_reach_the_publisher(caplog: pytest.LogCaptureFixture) -> None:
    """The recorder is not supervised, so an exception would stop cron failover."""
    EventAlertRecorder(MemoryTable(), NodeRegistry(), has_receivers=True).on_event(
        {"event": "runs-uncertain"}
    )
    assert "cannot be stored" in caplog.text
