"""What the agent counts of its own transitions."""

from leader.agent.api_backend import ChangeCounts
from leader.agent.event_bus import Changes


def test_transitions_are_counted_by_election_and_cause() -> None:
    """Gained or resumed, lost and why, claims that failed, what befell the process."""
    changes = Changes("a")
    counts = ChangeCounts(changes)
    changes.tell("gained", "", election="x", term=1, resumed=False)
    changes.tell("gained", "", election="x", term=1, resumed=True)
    changes.tell("lost", "", election="x", term=1, reason="", cause="paused")
    changes.tell("lost", "", election="y", term=1, reason="", cause="paused")
    changes.tell("lost", "", election="x", term=2, reason="", cause="paused")
    changes.tell("claim-failed", "", election="y", term=3)
    changes.tell("frozen", "", duration_ms=4000)
    changes.tell("clock-jumped", "", duration_ms=-4000)
    changes.tell("instance-lost", "", instance="i", kind="refused")
    assert (counts.gained, counts.resumed, counts.failed_claims) == ({"x": 1}, {"x": 1}, {"y": 1})
    assert counts.lost == {("x", "paused"): 2, ("y", "paused"): 1}
    assert counts.incidents == {"frozen": 1, "clock-jumped": 1}
