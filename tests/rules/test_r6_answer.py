"""Rule R6, answer: leadership is computed from the deadline at each query, and never stored."""

from leader.base.snapshot import ElectionRole
from leader.election.rules.calls import RenewLease
from leader.election.rules.events import LeadershipEnded, TimerFired
from tests.rules.driver import LEASE_MS, Driver

VALIDITY_MS = LEASE_MS * 9 // 10


def test_node_stalled_past_deadline_is_not_leader() -> None:
    """The answer is no even before the process has handled any event."""
    node = Driver()
    node.lead()
    node.pause(2 * LEASE_MS)
    assert not node.leads()
    assert node.remaining_ms == 0
    assert node.elector.role(round(node.now_ms * 1_000_000)) is ElectionRole.CANDIDATE
    assert not node.did(LeadershipEnded), "nothing has told it yet"


def test_first_event_after_long_stall_ends_the_leadership() -> None:
    """Whichever event comes first, the loss is its first effect."""
    node = Driver()
    node.lead()
    node.pause(2 * LEASE_MS)
    effects = node.handle(TimerFired())
    assert isinstance(effects[0], LeadershipEnded)


def test_stall_that_ends_before_deadline_keeps_the_leadership() -> None:
    """The overdue renewals are sent immediately."""
    node = Driver()
    node.lead()
    node.pause(VALIDITY_MS - 1)
    node.handle(TimerFired())
    node.renew("x", "y")
    assert node.leads()
    assert node.remaining_ms == VALIDITY_MS
    assert not node.did(LeadershipEnded)


def test_remaining_lease_time_decreases_with_the_clock() -> None:
    """No event is needed to update it."""
    node = Driver()
    node.lead()
    node.pause(1000)
    assert node.remaining_ms == VALIDITY_MS - 1000


def test_role_changes_from_holder_to_candidate_at_deadline() -> None:
    """The role is computed from the deadline, without any event."""
    node = Driver()
    node.lead()
    deadline_ns = round(VALIDITY_MS * 1_000_000)
    assert node.elector.role(deadline_ns - 1) is ElectionRole.HOLDER
    assert node.elector.role(deadline_ns) is ElectionRole.CANDIDATE
    assert not node.calls(RenewLease)
