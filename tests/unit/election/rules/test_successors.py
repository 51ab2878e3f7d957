"""Choosing the next leader: candidate ranking and named successors."""

from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.events import CandidateNode, NodeRegistryRead
from leader.election.rules.successors import (
    MAX_RANK_WAIT_NS,
    SuccessorChoice,
    best_candidate,
    live_candidates,
    max_backoff_ns,
    rank_wait_ns,
    ranked_before,
    step_ns,
)
from tests.rules.driver import LEASE_MS, Driver, held, released

LEASE_NS = LEASE_MS * MILLISECOND_NS
NODES = [f"n{number}" for number in range(8)]


def candidate(
    node: str, *, priority: int = 100, contends: bool = True, sees_majority: bool = True, seen_at: int = 0
) -> CandidateNode:
    """Build a candidate with default values."""
    return CandidateNode(node, priority, contends, sees_majority, seen_at)


@given(st.lists(st.sampled_from(NODES), unique=True, min_size=1), st.data())
def test_every_candidate_has_a_unique_rank(nodes: list[str], data: st.DataObject) -> None:
    """Each candidate counts those ahead of it, which gives the ranks 0, 1, 2 and so on."""
    priorities = {node: data.draw(st.integers(1, 3)) for node in nodes}
    ranks = [
        len(
            ranked_before(
                "default",
                node,
                priorities[node],
                [candidate(other, priority=priorities[other]) for other in nodes if other != node],
            )
        )
        for node in nodes
    ]
    assert sorted(ranks) == list(range(len(nodes)))


@given(st.sampled_from(NODES), st.sampled_from(NODES))
def test_higher_priority_ranks_first(one: str, other: str) -> None:
    """The hash only breaks ties."""
    assert ranked_before("default", one, 100, [candidate(other, priority=50)]) == []
    assert ranked_before("default", one, 50, [rival := candidate(other, priority=100)]) == [rival]


def test_several_elections_spread_over_the_nodes() -> None:
    """The hash gives five equal nodes about twenty of a hundred each; a higher priority wins them all."""
    nodes = [candidate(node) for node in NODES[:5]]
    firsts = Counter(best_candidate(f"election {number}", nodes) for number in range(100))
    assert len(firsts) == 5
    assert min(firsts.values()) >= 10
    assert max(firsts.values()) <= 30
    preferred = [*nodes, candidate("n7", priority=101)]
    assert {best_candidate(f"election {number}", preferred) for number in range(100)} == {"n7"}


def test_only_eligible_candidates_seen_within_a_lease_are_live() -> None:
    """No node waits for paused, observing or vanished nodes."""
    now = 2 * LEASE_NS
    seen = [
        candidate("here", seen_at=now - LEASE_NS + 1),
        candidate("gone", seen_at=now - LEASE_NS),
        candidate("paused", contends=False, seen_at=now),
        candidate("observer", priority=0, seen_at=now),
    ]
    assert [found.node for found in live_candidates(seen, now, LEASE_NS)] == ["here"]


def test_best_candidate_must_reach_a_majority() -> None:
    """The result is the best-ranked node that could win immediately, or None."""
    assert best_candidate("default", [candidate("a", sees_majority=False), candidate("b")]) == "b"
    assert best_candidate("default", [candidate("a", sees_majority=False)]) is None
    assert best_candidate("default", []) is None


@given(st.integers(0, 1000), st.integers(0, 10**9))
def test_claim_delay_grows_with_rank_and_is_bounded(place: int, round_trip_ns: int) -> None:
    """It is at most a second and at most a tenth of the lease. The first candidate does not wait."""
    wait = rank_wait_ns(place, round_trip_ns, LEASE_NS)
    assert wait <= rank_wait_ns(place + 1, round_trip_ns, LEASE_NS) <= min(MAX_RANK_WAIT_NS, LEASE_NS // 10)
    assert rank_wait_ns(0, round_trip_ns, LEASE_NS) == 0


def test_claim_delay_step_is_four_round_trips_and_at_least_10_ms() -> None:
    """This gives the preceding candidate time to win."""
    assert step_ns(0) == 10 * MILLISECOND_NS
    assert step_ns(20 * MILLISECOND_NS) == 80 * MILLISECOND_NS


@given(st.integers(0, 10**6), st.integers(0, 10**9))
def test_claim_backoff_doubles_up_to_half_a_lease(failures: int, round_trip_ns: int) -> None:
    """It never shrinks with more failures, and never exceeds the limit."""
    longest = max_backoff_ns(failures, round_trip_ns, LEASE_NS)
    assert longest <= max_backoff_ns(failures + 1, round_trip_ns, LEASE_NS) <= LEASE_NS // 2
    assert longest >= min(step_ns(round_trip_ns), LEASE_NS // 2)


def test_first_claim_backoffs_are_one_two_and_four_steps() -> None:
    """A split vote is usually resolved within milliseconds."""
    assert [max_backoff_ns(failures, 0, LEASE_NS) // step_ns(0) for failures in range(3)] == [1, 2, 4]


ELIGIBLE = CandidateNode("b", 100, contends=True, sees_majority=True, seen_at=0)


def choose_successor(to: str | None, *candidates: CandidateNode, seen_ms_ago: int = 0) -> SuccessorChoice:
    """Return the choice of a leader that sees these other nodes."""
    node = Driver()
    node.lead()
    now = round(node.now_ms * MILLISECOND_NS)
    node.handle(
        NodeRegistryRead(tuple(replace(c, seen_at=now - seen_ms_ago * MILLISECOND_NS) for c in candidates))
    )
    return node.elector.choose_successor(to, now)


def test_best_ranked_eligible_node_is_chosen_as_successor() -> None:
    """Priority decides, but a better node that cannot lead is skipped."""
    weak, strong = replace(ELIGIBLE, priority=50), replace(ELIGIBLE, node="c")
    strongest = replace(ELIGIBLE, node="d", priority=200, sees_majority=False)
    assert choose_successor(None, weak, strong, strongest) == SuccessorChoice("c")


PREVIOUS_LEADER = replace(ELIGIBLE, priority=300)
THIRD_NODE = replace(ELIGIBLE, node="c")


def leader_after_release(*candidates: CandidateNode) -> Driver:
    """Return a leader that took over from b, and last read the list of nodes before b's release."""
    node = Driver()
    node.handle(NodeRegistryRead(candidates))
    node.wait(100)
    node.answer_all(released(successor="a"), "x", "y")
    node.grant("x")
    node.grant("y")
    return node


def successor_of(node: Driver, to: str | None = None) -> str:
    """Return the node that this leader would hand over to."""
    return node.elector.choose_successor(to, round(node.now_ms * MILLISECOND_NS)).node


def test_previous_leader_is_not_chosen_as_successor_until_it_registers_again() -> None:
    """It may have stopped. Reading its old registration once more proves nothing."""
    node = leader_after_release(PREVIOUS_LEADER, THIRD_NODE)
    assert successor_of(node) == "c"
    node.wait(100)
    node.handle(NodeRegistryRead((PREVIOUS_LEADER, THIRD_NODE)))
    assert successor_of(node) == "c"
    registered = replace(PREVIOUS_LEADER, seen_at=round(node.now_ms * MILLISECOND_NS))
    node.handle(NodeRegistryRead((registered, THIRD_NODE)))
    assert successor_of(node) == "b"


@pytest.mark.parametrize(
    "others",
    [(), (replace(THIRD_NODE, contends=False),), (replace(THIRD_NODE, leaves=True),)],
    ids=["two nodes", "paused", "draining"],
)
def test_previous_leader_is_chosen_as_successor_if_no_other_node_can_stay_leader(others) -> None:
    """It may only have stepped down."""
    assert successor_of(leader_after_release(PREVIOUS_LEADER, *others)) == "b"


def test_previous_leader_can_be_requested_as_successor() -> None:
    """An operator may undo a step-down at once."""
    assert successor_of(leader_after_release(PREVIOUS_LEADER, THIRD_NODE), to="b") == "b"


def test_requested_node_is_chosen_as_successor() -> None:
    """This holds even if another node ranks higher."""
    assert choose_successor(
        "b", replace(ELIGIBLE, priority=50), replace(ELIGIBLE, node="c")
    ) == SuccessorChoice("b")


@pytest.mark.parametrize(
    ("candidate", "reason"),
    [
        (replace(ELIGIBLE, priority=0), "priority is 0"),
        (replace(ELIGIBLE, contends=False, paused=True, reason="kernel"), "b is paused: kernel"),
        (replace(ELIGIBLE, contends=False, paused=True), "b is paused"),
        (replace(ELIGIBLE, contends=False, fit=False, reason="load 9.1"), "b is unhealthy: load 9.1"),
        (replace(ELIGIBLE, contends=False), "b is not eligible"),
        (replace(ELIGIBLE, sees_majority=False), "b cannot reach a majority"),
    ],
)
def test_ineligible_successor_is_refused_with_reason(candidate: CandidateNode, reason: str) -> None:
    """The same message appears alone, or in the list of all nodes if no successor was requested."""
    for requested in ("b", None):
        choice = choose_successor(requested, candidate)
        assert choice.node == ""
        assert reason in choice.refusal


def test_successor_not_seen_for_a_lease_is_refused() -> None:
    """The message says when the node was last seen. Just before the lease has passed, it is accepted."""
    assert choose_successor("b", ELIGIBLE, seen_ms_ago=LEASE_MS) == SuccessorChoice(
        "", "b was last seen 12 s ago"
    )
    assert choose_successor("b", ELIGIBLE, seen_ms_ago=LEASE_MS - 1) == SuccessorChoice("b")


def test_unknown_node_or_current_leader_is_refused_as_successor() -> None:
    """After a mistyped name, the message lists the valid ones."""
    others = (ELIGIBLE, replace(ELIGIBLE, node="c"))
    assert choose_successor("x", *others).refusal.endswith("b, c")
    assert choose_successor("x").refusal.endswith("none")
    assert "leads default already" in choose_successor("a", *others).refusal
    alone = choose_successor(None)
    assert alone.node == ""
    assert "no other node" in alone.refusal


def test_follower_refuses_to_choose_successor_and_names_the_leader() -> None:
    """A majority of the instances must name the leader. Before any reply, the leader is unknown."""
    node = Driver()
    assert "no majority" in node.elector.choose_successor(None, 0).refusal
    node.answer_all(held())
    assert node.elector.choose_successor("c", 0).refusal == "a does not lead default: b does"
