"""What an elector reports about itself, and how its priority and hand-over policy affect it."""

from dataclasses import dataclass, field, replace

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.base.snapshot import NO_MAJORITY_SEEN
from leader.election.rules.calls import LeaseHolder, ReleaseLease, TakeLease
from leader.election.rules.events import (
    CandidateNode,
    EligibilityChanged,
    HandoverPolicyEvent,
    LeaderJobsEnded,
    LeadershipEndCause,
    LeadershipEnded,
    LeaseHolderSaved,
    NodeRegistryRead,
    PreemptionDeferred,
    StepDownRequested,
    TimerFired,
)
from leader.election.rules.handover_policy import HandoverProposal
from tests.rules.driver import (
    HEARTBEAT_MS,
    IDENTITY,
    LEASE_MS,
    OTHER,
    VALIDITY_MS,
    Disk,
    Driver,
    fresh,
    held,
    released,
)

PAUSED = EligibilityChanged(allowed=False, reason="paused", cause=LeadershipEndCause.PAUSED)
PREEMPTIBLE = replace(IDENTITY, preempt=True, preempt_delay_ms=0)


def show_nodes(node: Driver, **priorities: int) -> tuple[CandidateNode, ...]:
    """Deliver and return a list of live nodes with these priorities."""
    candidates = tuple(
        CandidateNode(name, priority, contends=True, sees_majority=True, seen_at=node.now_ns)
        for name, priority in priorities.items()
    )
    node.handle(NodeRegistryRead(candidates))
    return candidates


def successors(node: Driver) -> set[str | None]:
    """Return the successors that the node has named in its releases."""
    return {release.successor for release in node.operations(ReleaseLease)}


# State.


def test_reason_and_start_of_the_role_follow_each_change() -> None:
    """The reason explains why the node does not lead, so winning clears it."""
    node = Driver()
    elector = node.elector
    assert elector.reason == ""
    node.handle(PAUSED)
    assert (elector.reason, elector.role_since) == ("paused", 0)
    node.handle(EligibilityChanged(allowed=True, reason="resumed"))
    node.wait(100)
    node.lead()
    assert (elector.reason, elector.role_since) == ("", 100 * MILLISECOND_NS)
    node.wait(100)
    node.handle(StepDownRequested("asked"))
    assert (elector.reason, elector.role_since) == ("asked", 200 * MILLISECOND_NS)


def test_leading_term_and_remaining_time_are_zero_unless_the_node_leads() -> None:
    """The deadline is checked at each call, before any timer has fired (R6)."""
    node = Driver()
    node.wait(100)
    elector, term = node.elector, node.lead().term
    deadline = (100 + VALIDITY_MS) * MILLISECOND_NS
    assert (elector.leading_term(deadline - 1), elector.remaining_ns(deadline - 1)) == (term, 1)
    assert (elector.leading_term(deadline + 1), elector.remaining_ns(deadline + 1)) == (0, 0)


@pytest.mark.parametrize(
    ("late_ms", "cause"),
    [(HEARTBEAT_MS, LeadershipEndCause.QUORUM_LOST), (HEARTBEAT_MS + 1, LeadershipEndCause.FROZEN)],
)
def test_expired_lease_is_blamed_on_a_stall_if_the_timer_is_over_a_heartbeat_late(late_ms, cause) -> None:
    """No server replies, and the last timer is the one for the deadline."""
    node = Driver()
    node.lead()
    node.wait(VALIDITY_MS - 1)
    node.pause(1 + late_ms)
    node.handle(TimerFired())
    assert [ended.cause for ended in node.did(LeadershipEnded)] == [cause]


def test_disk_counts_as_failed_once_a_term_write_takes_longer_than_a_heartbeat() -> None:
    """A leader of that age is not waiting for its disk."""
    waiting, leader = Driver(), Driver()
    waiting.term_disk = Disk.HANGS
    waiting.wait(100)
    waiting.answer_all(released(), "x", "y")
    leader.lead()
    limit = (100 + HEARTBEAT_MS) * MILLISECOND_NS
    assert (waiting.elector.disk_fails(limit), waiting.elector.disk_fails(limit + 1)) == (False, True)
    assert not leader.elector.disk_fails(limit + 1)


def test_disk_counts_as_failed_from_a_failed_term_write_until_a_successful_one() -> None:
    """The write is retried after a heartbeat."""
    node = Driver()
    assert not node.elector.disk_fails(0)
    node.term_disk = Disk.FAILS
    node.answer("x", held())
    assert node.elector.disk_fails(0)
    node.term_disk = Disk.WORKS
    node.wait(HEARTBEAT_MS)
    assert not node.elector.disk_fails(node.now_ns)


def test_handover_lasts_from_the_step_down_until_the_last_release_is_answered() -> None:
    """A reload waits for it. The jobs end first, and then the holder is erased."""
    node = Driver()
    holder = node.lead()
    assert not node.elector.is_handing_over
    node.jobs_end_at_once, node.holder_disk = False, Disk.HANGS
    for event in (StepDownRequested("asked"), LeaderJobsEnded(holder.term), LeaseHolderSaved(())):
        node.handle(event)
        assert (node.elector.is_handing_over, node.elector.is_released) == (True, False)
    node.answer("x", released(9, holder))
    assert node.elector.is_handing_over
    node.answer("y", released(9, holder))
    assert (node.elector.is_handing_over, node.elector.is_released) == (False, True)


def test_resumption_counts_as_a_handover_only_if_the_node_may_no_longer_lead() -> None:
    """It will hand over once it has resumed. A paused node that is only saving a term will not."""
    resuming, claiming = Driver(resumable=(LeaseHolder("a", "a-0", 42),), highest_term=42), Driver()
    assert (resuming.elector.is_resuming, resuming.elector.is_handing_over) == (True, False)
    claiming.term_disk = Disk.HANGS
    claiming.answer_all(released(), "x", "y")
    for node in (resuming, claiming):
        node.handle(PAUSED)
    assert (resuming.elector.is_handing_over, claiming.elector.is_handing_over) == (True, False)


@pytest.mark.parametrize(
    ("records", "leader"),
    [
        ([fresh(), fresh()], "nobody does"),
        ([held(), held()], "b does"),
        ([held(holder=LeaseHolder("a", "a-0", 7))] * 2, "nobody does"),
        ([held(), fresh()], f"who does is unknown: {NO_MAJORITY_SEEN}"),
    ],
    ids=["no holder", "another node", "this node's former process", "the silent server decides"],
)
def test_follower_that_is_asked_for_a_successor_says_who_leads(records, leader: str) -> None:
    """Server z does not respond."""
    node = Driver()
    for name, record in zip("xy", records, strict=True):
        node.answer(name, record)
    assert node.elector.choose_successor(None, 0).refusal == f"a does not lead default: {leader}"


def test_successor_is_ready_if_it_has_registered_since_the_given_time() -> None:
    """One such node is enough."""
    node = Driver()
    node.wait(100)
    (early,) = show_nodes(node, b=100)
    node.handle(NodeRegistryRead((early, replace(early, node="c", seen_at=0))))
    assert node.elector.has_ready_successor(node.now_ns, 0, node.now_ns)
    assert not node.elector.has_ready_successor(node.now_ns + 1, 0, node.now_ns)


# Priority and preemption.


@pytest.mark.parametrize(
    ("priority", "preempts", "leads"), [(50, True, False), (80, True, True), (50, False, True)]
)
def test_new_priority_applies_to_preemption(priority: int, *, preempts: bool, leads: bool) -> None:
    """The other node has priority 70, and this one had 100."""
    node = Driver(PREEMPTIBLE)
    node.lead()
    node.elector.set_priority(priority, preempts=preempts)
    show_nodes(node, b=70)
    assert node.leads() is leads


@pytest.mark.parametrize(("moment_ms", "leads"), [(99, False), (100, True), (199, True), (200, False)])
def test_preemption_waits_during_a_deferral(moment_ms: int, *, leads: bool) -> None:
    """A cron job is due from 100 to 200 ms."""
    node = Driver(PREEMPTIBLE)
    node.lead()
    node.handle(PreemptionDeferred(100 * MILLISECOND_NS, 200 * MILLISECOND_NS))
    node.wait(moment_ms)
    show_nodes(node, b=200)
    assert node.leads() is leads


def test_handover_to_another_node_does_not_count_as_a_failed_preemption() -> None:
    """Node b becomes stable while this node waits for its jobs. In the next term, the delay is unchanged."""
    node = Driver(replace(PREEMPTIBLE, preempt_delay_ms=1000))
    node.jobs_end_at_once = False
    term = node.lead().term
    node.handle(StepDownRequested("asked", "c", cooldown=False))
    for _ in range(2):
        show_nodes(node, b=200)
        node.wait(1000)
    node.handle(LeaderJobsEnded(term))
    third = LeaseHolder("c", "c-1", term + 1)
    node.answer_all(held(8, third), "x", "y")
    for name in "xy":
        node.notice(name, released(9, third, successor="a"))
    node.grant("x")
    node.grant("y")
    assert node.leads()
    node.wait(1000)
    show_nodes(node, b=200)
    assert not node.leads()


# The hand-over policy.


@dataclass
class FakePolicy:
    """A hand-over policy with fixed answers, which records what it is told."""

    is_last: bool = False
    unsuitable: frozenset[str] = frozenset()
    proposal: HandoverProposal | None = None
    calls: list[tuple] = field(default_factory=list)

    def ranks_last(self, _now: int) -> bool:
        return self.is_last

    def unsuitable_successors(self) -> frozenset[str]:
        return self.unsuitable

    def on_registry(self, *arguments: object) -> None:
        self.calls.append(arguments)

    def on_event(self, *arguments: object) -> HandoverProposal | None:
        self.calls.append(arguments)
        return self.proposal


def test_policy_is_told_the_other_nodes_and_the_holder() -> None:
    """That happens at each read of the registry."""
    policy = FakePolicy()
    node = Driver(policy=policy)
    node.answer_all(held())
    candidates = show_nodes(node, b=100)
    assert policy.calls == [(candidates, OTHER, 0)]


def test_leader_hands_over_only_when_its_policy_proposes_it() -> None:
    """The policy learns the term and when it began."""
    policy, event = FakePolicy(), HandoverPolicyEvent()
    node = Driver(policy=policy)
    node.wait(100)
    holder = node.lead()
    node.wait(100)
    node.handle(event)
    assert (node.leads(), policy.calls) == (True, [(event, holder.term, 100 * MILLISECOND_NS, node.now_ns)])
    policy.proposal = HandoverProposal("c", "cron is down")
    node.handle(event)
    assert node.did(LeadershipEnded) == [LeadershipEnded(holder, "cron is down", LeadershipEndCause.UNFIT)]
    assert successors(node) == {"c"}


def test_policy_event_is_ignored_without_a_policy() -> None:
    """The node keeps leading."""
    node = Driver()
    node.lead()
    assert node.handle(HandoverPolicyEvent()) == []


def test_node_that_the_policy_advises_against_neither_preempts_nor_is_the_successor() -> None:
    """Node b has the highest priority."""
    node = Driver(PREEMPTIBLE, policy=FakePolicy(unsuitable=frozenset({"b"})))
    node.lead()
    show_nodes(node, b=200, c=50)
    assert node.leads()
    node.handle(StepDownRequested("asked"))
    assert successors(node) == {"c"}


@pytest.mark.parametrize(("is_last", "claim_ms"), [(False, 0), (True, 10 + LEASE_MS // 10)])
def test_node_that_its_policy_ranks_last_lets_a_lower_priority_claim_first(is_last, claim_ms) -> None:
    """It still claims if that node does not."""
    node = Driver(policy=FakePolicy(is_last=is_last))
    show_nodes(node, c=50)
    node.answer_all(released(), "x", "y")
    node.wait(HEARTBEAT_MS)
    assert node.calls(TakeLease)[0].sent_ms == claim_ms
