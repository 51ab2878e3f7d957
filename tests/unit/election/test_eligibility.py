"""The reasons that keep a node out of elections, and the events that report them."""

import pytest

from leader.election.eligibility import EligibilityTracker
from leader.election.rules.events import EligibilityChanged
from leader.election.rules.events import LeadershipEndCause as Cause

ALLOWED = EligibilityChanged(allowed=True, reason="")


@pytest.mark.parametrize(
    ("cause", "reason", "end_cause", "unhealthy_reason"),
    [
        (Cause.RELEASED, "why", Cause.RELEASED, ""),
        (Cause.PAUSED, "paused why", Cause.PAUSED, ""),
        (Cause.MOVED, "why", Cause.UNFIT, "why"),
        (Cause.UNFIT, "unhealthy: why", Cause.UNFIT, "why"),
        (Cause.UNGUARDED, "unhealthy: why", Cause.UNGUARDED, "why"),
    ],
)
def test_each_cause_is_reported_once_and_so_is_its_end(cause, reason, end_cause, unhealthy_reason) -> None:
    """A shutdown or a pause does not make the node unhealthy."""
    events: list[EligibilityChanged] = []
    tracker = EligibilityTracker(events.append)
    for _ in range(2):
        tracker.forbid(cause, "why")
    assert (tracker.reasons, tracker.unhealthy_reason) == ({cause: "why"}, unhealthy_reason)
    for _ in range(2):
        tracker.allow(cause)
    assert events == [EligibilityChanged(allowed=False, reason=reason, cause=end_cause), ALLOWED]


def test_longest_lasting_cause_is_reported_until_none_is_left() -> None:
    """A pause outlasts a failed health check, whose changed reason shows afterwards."""
    events: list[EligibilityChanged] = []
    tracker = EligibilityTracker(events.append)
    tracker.forbid(Cause.UNFIT, "no disk")
    tracker.forbid(Cause.PAUSED, "by root")
    tracker.forbid(Cause.UNFIT, "no network")
    tracker.allow(Cause.PAUSED)
    tracker.allow(Cause.UNFIT)
    reasons = ["unhealthy: no disk", "paused by root", "paused by root", "unhealthy: no network", ""]
    assert [event.reason for event in events] == reasons
