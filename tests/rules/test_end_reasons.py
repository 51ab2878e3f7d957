"""The reason that a leader gives when its renewals stop."""

import pytest

from leader.election.rules.calls import LeaseVerdict, RenewLease
from leader.election.rules.events import LeadershipEndCause, LeadershipEnded, StepDownRequested
from tests.rules.driver import HEARTBEAT_MS, VALIDITY_MS, Driver, fresh

WATCHDOG_STEP_DOWN = StepDownRequested("too late", cause=LeadershipEndCause.QUORUM_LOST)
LOST_RECORD = "Redis server x lost the lease record, as after a flush, a restart or a failover"


@pytest.mark.parametrize(
    ("is_flushed", "step_down", "reason"),
    [
        (False, None, "no majority renewed the lease in time"),
        (False, WATCHDOG_STEP_DOWN, "too late"),
        (True, None, LOST_RECORD),
        (True, WATCHDOG_STEP_DOWN, LOST_RECORD),
        (True, StepDownRequested("asked"), "asked"),
    ],
)
def test_lost_quorum_names_the_server_that_lost_its_record(
    *, is_flushed: bool, step_down: StepDownRequested | None, reason: str
) -> None:
    """The other two servers are silent."""
    node = Driver()
    node.lead()
    node.wait(HEARTBEAT_MS)
    if is_flushed:
        node.answer(node.calls(RenewLease, "x")[-1], fresh(), LeaseVerdict.NOT_HOLDER)
    if step_down:
        node.handle(step_down)
    node.wait(VALIDITY_MS)
    assert [ended.reason for ended in node.did(LeadershipEnded)] == [reason]
