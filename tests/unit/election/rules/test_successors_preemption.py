"""When a higher-priority node is stable enough to take over, and the backoff after a failed hand-over."""

from dataclasses import replace

import pytest

from leader.base.durations import SECOND_NS
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.events import CandidateNode
from leader.election.rules.successors import MAX_DOUBLINGS, PreemptionPolicy
from tests.unit.election.rules.handover_reports import Report

LEASE_NS, DELAY_NS = 10 * SECOND_NS, 30 * SECOND_NS
START = 1000 * SECOND_NS
BETTER = CandidateNode("b", 200, contends=True, sees_majority=True, seen_at=START)
OWN_HOLDER, SUCCESSOR, THIRD = LeaseHolder("a", "i", 7), LeaseHolder("b", "i", 8), LeaseHolder("c", "i", 9)


def make_policy() -> PreemptionPolicy:
    """Return the policy of node a, whose priority is 100."""
    return PreemptionPolicy("default", 100, 30_000, LEASE_NS)


def watch(candidate: CandidateNode, *, every_ns: int = SECOND_NS) -> tuple[PreemptionPolicy, CandidateNode]:
    """Show a policy this candidate from the start until the delay has passed. Return both."""
    policy = make_policy()
    for now in (*range(START, START + DELAY_NS, every_ns), START + DELAY_NS):
        candidate = replace(candidate, seen_at=now)
        policy.update_candidates([candidate], now)
    return policy, candidate


@pytest.mark.parametrize(
    ("changes", "chosen"),
    [
        ({}, "b"),
        ({"priority": 100}, None),
        ({"leaves": True}, None),
        ({"sees_majority": False}, None),
        ({"policy_report": Report(ranks_last=True)}, None),
    ],
    ids=str,
)
def test_only_a_better_node_that_can_stay_leader_is_chosen(changes: dict, chosen: str | None) -> None:
    """It has been present for the whole delay."""
    policy, candidate = watch(replace(BETTER, **changes))
    assert policy.choose([candidate], START, START + DELAY_NS) == chosen


@pytest.mark.parametrize(("every_ns", "chosen"), [(LEASE_NS - 1, "b"), (LEASE_NS, None)])
def test_gap_of_a_lease_between_registrations_restarts_the_delay(every_ns: int, chosen: str | None) -> None:
    """The node's state during the gap is unknown."""
    policy, candidate = watch(BETTER, every_ns=every_ns)
    assert policy.best_stable([candidate], START + DELAY_NS) == chosen


@pytest.mark.parametrize(("seen_at", "chosen"), [(START, "b"), (START - 1, None)])
def test_registration_from_before_this_leadership_does_not_preempt_it(seen_at, chosen) -> None:
    """It does not yet show why that node handed over. The delay is 0, so nothing else holds it back."""
    policy, candidate = PreemptionPolicy("default", 100, 0, LEASE_NS), replace(BETTER, seen_at=seen_at)
    policy.update_candidates([candidate], START)
    assert policy.choose([candidate], START, START) == chosen


def fail_once(policy: PreemptionPolicy) -> None:
    """Hand over to b, after which c leads."""
    policy.begin_attempt("b", OWN_HOLDER.term, START)
    for _ in range(2):
        policy.evaluate_attempt(THIRD, START)


def test_each_failed_handover_doubles_the_delay_up_to_a_limit() -> None:
    """A failure counts once, however often its result is seen."""
    policy = make_policy()
    assert not policy.is_backing_off
    for failures in range(1, MAX_DOUBLINGS + 2):
        fail_once(policy)
        assert policy.current_delay_ns == DELAY_NS * 2 ** min(failures, MAX_DOUBLINGS)
    assert (policy.is_backing_off, policy.has_pending_attempt) == (True, False)


@pytest.mark.parametrize("holder", [None, OWN_HOLDER])
def test_handover_is_undecided_until_a_later_term_is_seen(holder: LeaseHolder | None) -> None:
    """The servers may still show this node's own lease."""
    policy = make_policy()
    policy.begin_attempt("b", OWN_HOLDER.term, START)
    policy.evaluate_attempt(holder, START + DELAY_NS)
    assert (policy.is_backing_off, policy.has_pending_attempt) == (False, True)


@pytest.mark.parametrize(
    ("first_seen_ns", "success_ns"),
    [(SECOND_NS, 2 * DELAY_NS), (2 * DELAY_NS, 2 * DELAY_NS + LEASE_NS)],
    ids=["the delay decides", "the lease decides"],
)
def test_backoff_ends_once_the_successor_has_led_for_a_lease_and_the_delay_has_passed(
    first_seen_ns: int, success_ns: int
) -> None:
    """One earlier failure has doubled the delay."""
    policy = make_policy()
    fail_once(policy)
    policy.begin_attempt("b", OWN_HOLDER.term, START)
    for elapsed_ns in (first_seen_ns, success_ns - 1):
        policy.evaluate_attempt(SUCCESSOR, START + elapsed_ns)
    assert (policy.is_backing_off, policy.has_pending_attempt) == (True, True)
    policy.evaluate_attempt(SUCCESSOR, START + success_ns)
    assert (policy.is_backing_off, policy.has_pending_attempt) == (False, False)


@pytest.mark.parametrize(
    "seen_ns", [(SECOND_NS, DELAY_NS // 2), (DELAY_NS, DELAY_NS + LEASE_NS // 2)], ids=["early", "briefly"]
)
def test_handover_fails_if_the_successor_leads_only_for_a_while(seen_ns: tuple[int, int]) -> None:
    """It lost the lease before the delay had passed, or it never saw its grants and so never renewed."""
    policy = make_policy()
    policy.begin_attempt("b", OWN_HOLDER.term, START)
    for elapsed_ns in seen_ns:
        policy.evaluate_attempt(SUCCESSOR, START + elapsed_ns)
    policy.evaluate_attempt(THIRD, START + DELAY_NS + LEASE_NS)
    assert policy.current_delay_ns == 2 * DELAY_NS
