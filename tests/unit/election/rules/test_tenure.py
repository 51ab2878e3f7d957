"""The life cycle of one lease holder."""

from dataclasses import replace

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import (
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
from leader.election.rules.quorum import JointQuorum
from leader.election.rules.tenure import COLLECTING, LeaseTenure, TenureStage

LEASE_MS = 1000
VOTERS, CONFIGURATION = JointQuorum((("x", "y", "z"),)), QuorumCompatibilityKey(1, "list", LEASE_MS)
OLD, HOLDER = LeaseHolder("a", "a-0", 7), LeaseHolder("a", "a-1", 7)
TAKE = TakeLease(LeaseRecordVersion(1, "n"), HOLDER, LEASE_MS)
RENEW = RenewLease(HOLDER, LEASE_MS)
RESUME = ResumeLease(OLD, "a-1", LEASE_MS)


def make_tenure(stage: TenureStage = TenureStage.CLAIMING) -> LeaseTenure:
    """Build a tenure that has sent requests to all three instances."""
    return LeaseTenure(HOLDER, stage, 0, VOTERS, CONFIGURATION, ancestors=(OLD,), requested={"x", "y", "z"})


@pytest.mark.parametrize("stage", TenureStage)
@pytest.mark.parametrize("operation", [TAKE, RENEW, RESUME], ids=["take", "renew", "resume"])
def test_grant_counts_only_while_votes_are_collected(stage: TenureStage, operation: LeaseOperation) -> None:
    """In every other stage it is an observation."""
    assert make_tenure(stage).counts_as_vote(operation) == (stage in COLLECTING)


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
def test_grant_for_another_holder_is_not_a_vote(operation: LeaseOperation) -> None:
    """The request has another term or incarnation, or is of a kind that grants nothing."""
    assert not make_tenure(TenureStage.LEADING).counts_as_vote(operation)


@pytest.mark.parametrize("stage", [stage for stage in TenureStage if stage not in COLLECTING])
def test_giving_up_tenure_discards_all_grants(stage: TenureStage) -> None:
    """No deadline can then be computed from them."""
    tenure = make_tenure(TenureStage.LEADING)
    tenure.grant("x", "px", 1)
    tenure.enter(stage, 5)
    assert not tenure.grants
    assert tenure.deadline is None


def test_tenure_leads_only_in_leading_stage_and_before_deadline() -> None:
    """Both conditions are required."""
    tenure = make_tenure()
    tenure.grant("x", "px", 10)
    tenure.grant("y", "py", 20)
    deadline = 10 + 900 * MILLISECOND_NS
    assert not tenure.leads(30)
    tenure.enter(TenureStage.LEADING, 30)
    assert (tenure.began, tenure.deadline) == (30, deadline)
    assert tenure.leads(deadline - 1)
    assert not tenure.leads(deadline)


def test_older_grant_of_the_same_instance_is_dropped() -> None:
    """The newest request counts, in whatever order the replies arrive."""
    tenure = make_tenure()
    tenure.grant("x", "px", 20)
    tenure.grant("x", "px", 10)
    assert tenure.grants["x"].sent_at == 20


def test_grant_clears_earlier_refusal_and_timeout() -> None:
    """The instance votes after all."""
    tenure = make_tenure()
    tenure.refused.add("x")
    tenure.unknown.add("x")
    tenure.grant("x", "px", 1)
    assert not tenure.refused
    assert not tenure.unknown


def test_claim_cannot_win_when_too_few_servers_remain() -> None:
    """Refusals and timeouts count against it, as does a grant from a process that has already voted."""
    tenure = make_tenure()
    tenure.refused.add("x")
    assert not tenure.cannot_win()
    tenure.unknown.add("y")
    assert tenure.cannot_win()
    twice = make_tenure()
    twice.refused.add("z")
    twice.grant("x", "the one server", 1)
    twice.grant("y", "the one server", 1)
    assert twice.cannot_win()


def test_reserve_shortens_the_deadline_and_each_grant() -> None:
    """A watchdog needs that time. Server z has granted nothing."""
    tenure = replace(make_tenure(), reserve_ns=50)
    for name in "xy":
        tenure.grant(name, f"p{name}", 1000)
    end = 1000 + 900 * MILLISECOND_NS - 50
    assert tenure.deadline == end
    assert (tenure.relies_on("x", end - 1), tenure.relies_on("x", end)) == (True, False)
    assert not tenure.relies_on("z", 1000)


@pytest.mark.parametrize(
    ("stage", "keeps_deadline"), [(TenureStage.LEADING, True), (TenureStage.CLAIMING, False)]
)
@pytest.mark.parametrize("names", ["xy", "xyz"])
def test_only_a_leaders_deadline_survives_two_names_becoming_one_server(stage, keeps_deadline, names) -> None:
    """Clients rely on it already (R3). Without the vote of y, an older one of z decides, or none is left."""
    tenure = make_tenure(stage)
    for name, sent_at in zip(names, (20, 20, 10), strict=False):
        tenure.grant(name, f"p{name}", sent_at)
    before = tenure.deadline
    tenure.grant("y", "px", 30)
    assert (tenure.deadline == before) is keeps_deadline
