"""Rule R6, answer: leadership is computed from the deadline at each query, and never stored."""

from leader.base.snapshot import ElectionRole
from leader.election.rules.calls import RenewLease
from leader.election.rules.events import LeadershipEnded, TimerFired
from tests.rules.driver import LEASE_MS, VALIDITY_MS, Driver


def test_node_stalled_past_deadline_is_not_leader() -> None:
    """The answer is no even before the process has handled any event."""
    node = Driver()
    node.lead()
    node.pause(2 * LEASE_MS)
    assert not node.leads()
    assert node.remaining_ms == 0
    assert node.elector.role(round(node.now_ms * 1_000_000)) is ElectionRole.CANDIDATE
    assert not node.did(LeadershipEnded), "nothing has told it yet"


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


def test_role_changes_from_holder_to_candidate_at_deadline() -> None:
    """The role is computed from the deadline, without any event."""
    node = Driver()
    node.lead()
    deadline_ns = round(VALIDITY_MS * 1_000_000)
    assert node.elector.role(deadline_ns - 1) is ElectionRole.HOLDER
    assert node.elector.role(deadline_ns) is ElectionRole.CANDIDATE
    assert not node.calls(RenewLease)
