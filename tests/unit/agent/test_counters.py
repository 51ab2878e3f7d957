"""The agent's counters of leadership transitions and incidents."""

from leader.agent.counters import AgentEventCounters
from leader.base.event_bus import AgentEventBus


def test_transitions_are_counted_by_election_and_cause() -> None:
    """The counters cover gains, resumptions, losses with their cause, failed claims and incidents."""
    changes = AgentEventBus("a")
    counts = AgentEventCounters()
    changes.subscribe(counts.on_event)
    changes.publish("gained", "", election="x", term=1, resumed=False)
    changes.publish("gained", "", election="x", term=1, resumed=True)
    changes.publish("lost", "", election="x", term=1, reason="", cause="paused")
    changes.publish("lost", "", election="y", term=1, reason="", cause="paused")
    changes.publish("lost", "", election="x", term=2, reason="", cause="paused")
    changes.publish("claim-failed", "", election="y", term=3)
    changes.publish("frozen", "", duration_ms=4000)
    changes.publish("clock-jumped", "", duration_ms=-4000)
    changes.publish("instance-lost", "", instance="i", kind="refused")
    assert (counts.gained, counts.resumed, counts.failed_claims) == ({"x": 1}, {"x": 1}, {"y": 1})
    assert counts.lost == {("x", "paused"): 2, ("y", "paused"): 1}
    assert counts.incidents == {"frozen": 1, "clock-jumped": 1}
