"""One holder's life."""

import pytest

from leader.protocol.calls import (
    LeaseHolder,
    LeaseOperation,
    LeaseRecordVersion,
    ObserveLease,
    QuorumCompatibilityKey,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from leader.protocol.events import NS_PER_MS
from leader.protocol.quorum import JointQuorum
from leader.protocol.tenure import COLLECTING, LeaseTenure, TenureStage

LEASE_MS = 1000
VOTERS, CONFIGURATION = JointQuorum((("x", "y", "z"),)), QuorumCompatibilityKey(1, "list", LEASE_MS)
OLD, HOLDER = LeaseHolder("a", "a-0", 7), LeaseHolder("a", "a-1", 7)
TAKE = TakeLease(LeaseRecordVersion(1, "n"), HOLDER, LEASE_MS)
RENEW = RenewLease(HOLDER, LEASE_MS)
RESUME = ResumeLease(OLD, "a-1", LEASE_MS)


def made(stage: TenureStage = TenureStage.CLAIMING) -> LeaseTenure:
    """A tenure of three instances, all asked."""
    return LeaseTenure(HOLDER, stage, 0, VOTERS, CONFIGURATION, ancestors=(OLD,), requested={"x", "y", "z"})


@pytest.mark.parametrize("stage", TenureStage)
@pytest.mark.parametrize("operation", [TAKE, RENEW, RESUME], ids=["take", "renew", "resume"])
def test_a_grant_counts_only_while_votes_are_collected(stage: TenureStage, operation: LeaseOperation) -> None:
    """In every other stage it is an observation."""
    assert made(stage).counts_as_vote(operation) == (stage in COLLECTING)


@pytest.mark.parametrize(
    "operation",
    [
        ObserveLease(),
        ReleaseLease(HOLDER),
        TakeLease(LeaseRecordVersion(1, "n"), LeaseHolder("a", "a-1", 6), LEASE_MS),
        RenewLease(OLD, LEASE_MS),
        ResumeLease(OLD, "a-2", LEASE_MS),
        ResumeLease(LeaseHolder("a", "a-9", 7), "a-1", LEASE_MS),
    ],
    ids=str,
)
def test_what_was_asked_for_another_holder_is_no_vote(operation: LeaseOperation) -> None:
    """Another term, another incarnation, or nothing that grants."""
    assert not made(TenureStage.LEADING).counts_as_vote(operation)


@pytest.mark.parametrize("stage", [stage for stage in TenureStage if stage not in COLLECTING])
def test_giving_up_forgets_every_grant(stage: TenureStage) -> None:
    """So that nothing can be computed from them any more."""
    tenure = made(TenureStage.LEADING)
    tenure.grant("x", "px", 1)
    tenure.enter(stage, 5)
    assert not tenure.grants
    assert tenure.deadline is None


def test_it_leads_only_in_its_stage_and_before_its_deadline() -> None:
    """Both are needed."""
    tenure = made()
    tenure.grant("x", "px", 10)
    tenure.grant("y", "py", 20)
    deadline = 10 + 900 * NS_PER_MS
    assert not tenure.leads(30)
    tenure.enter(TenureStage.LEADING, 30)
    assert tenure.deadline == deadline
    assert tenure.leads(deadline - 1)
    assert not tenure.leads(deadline)


def test_an_older_grant_of_the_same_instance_is_dropped() -> None:
    """The newest sending is what counts, in whatever order the answers come."""
    tenure = made()
    tenure.grant("x", "px", 20)
    tenure.grant("x", "px", 10)
    assert tenure.grants["x"].sent_at == 20


def test_a_grant_takes_a_refusal_and_a_silence_back() -> None:
    """The instance votes after all."""
    tenure = made()
    tenure.refused.add("x")
    tenure.unknown.add("x")
    tenure.grant("x", "px", 1)
    assert not tenure.refused
    assert not tenure.unknown


def test_it_is_hopeless_when_too_few_are_left_to_answer() -> None:
    """Refusals and silences count, also a grant by a process that has already voted."""
    tenure = made()
    tenure.refused.add("x")
    assert not tenure.cannot_win()
    tenure.unknown.add("y")
    assert tenure.cannot_win()
    twice = made()
    twice.refused.add("z")
    twice.grant("x", "the one server", 1)
    twice.grant("y", "the one server", 1)
    assert twice.cannot_win()
