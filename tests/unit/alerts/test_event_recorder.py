"""Alerts for events are stored without the alert service of the node that reports them."""

import pytest

from leader.alerts.event_recorder import EventAlertRecorder
from leader.base import clock
from leader.membership.registry import NodeRegistry
from tests.simulation.alert_cluster import AlertCluster, MemoryTable

EVENT = {
    "event": "runs-uncertain",
    "election": "default",
    "term": 2,
    "jobs": "sync",
    "count": 1,
    "location": "/etc/cron.d/app:1",
    "until": "x",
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


def test_event_is_not_stored_if_no_node_has_an_alert_command() -> None:
    """A command that is added later must not get old events."""
    alerts = MemoryTable()
    EventAlertRecorder(alerts, NodeRegistry(), has_receivers=False).on_event(EVENT)
    assert not alerts


def test_malformed_event_is_logged_and_does_not_reach_the_publisher(caplog: pytest.LogCaptureFixture) -> None:
    """The recorder is not supervised, so an exception would stop cron failover."""
    EventAlertRecorder(MemoryTable(), NodeRegistry(), has_receivers=True).on_event(
        {"event": "runs-uncertain"}
    )
    assert "cannot be stored" in caplog.text
