"""Who leads next: who goes first, whom a leader names, and when it makes room."""

from collections import Counter
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from leader.protocol.calls import LeaseHolder
from leader.protocol.events import NS_PER_MS, CandidateNode, NodeRegistryRead
from leader.protocol.successors import (
    MAX_RANK_WAIT_NS,
    PreemptionPolicy,
    SuccessorChoice,
    best_candidate,
    live_candidates,
    max_backoff_ns,
    rank_wait_ns,
    ranked_before,
    step_ns,
)
from tests.rules.driver import LEASE_MS, Driver, held

LEASE_NS = LEASE_MS * NS_PER_MS
NODES = [f"n{number}" for number in range(8)]


def candidate(
    node: str, *, priority: int = 100, contends: bool = True, sees_majority: bool = True, seen_at: int = 0
) -> CandidateNode:
    """A candidate in few words."""
    return CandidateNode(node, priority, contends, sees_majority, seen_at)


@given(st.lists(st.sampled_from(NODES), unique=True, min_size=1), st.data())
def test_every_candidate_has_a_rank_of_its_own(nodes: list[str], data: st.DataObject) -> None:
    """Each counts the others, and together they are 0, 1, 2 and so on."""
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
def test_a_higher_priority_goes_first(one: str, other: str) -> None:
    """Whatever the hash says."""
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


def test_only_who_would_lead_and_was_seen_within_a_lease_is_live() -> None:
    """Paused, observing and vanished nodes are waited for by nobody."""
    now = 2 * LEASE_NS
    seen = [
        candidate("here", seen_at=now - LEASE_NS + 1),
        candidate("gone", seen_at=now - LEASE_NS),
        candidate("paused", contends=False, seen_at=now),
        candidate("observer", priority=0, seen_at=now),
    ]
    assert [found.node for found in live_candidates(seen, now, LEASE_NS)] == ["here"]


def test_a_successor_sees_a_majority() -> None:
    """The best-ranked of those that could win at once, or nobody."""
    assert best_candidate("default", [candidate("a", sees_majority=False), candidate("b")]) == "b"
    assert best_candidate("default", [candidate("a", sees_majority=False)]) is None
    assert best_candidate("default", []) is None


@given(st.integers(0, 1000), st.integers(0, 10**9))
def test_the_wait_grows_with_the_rank_and_is_bounded(place: int, round_trip_ns: int) -> None:
    """At most a second and at most a tenth of the lease; the first waits for nobody."""
    wait = rank_wait_ns(place, round_trip_ns, LEASE_NS)
    assert wait <= rank_wait_ns(place + 1, round_trip_ns, LEASE_NS) <= min(MAX_RANK_WAIT_NS, LEASE_NS // 10)
    assert rank_wait_ns(0, round_trip_ns, LEASE_NS) == 0


def test_a_step_is_four_round_trips_and_at_least_10_ms() -> None:
    """So that the one before has the time to win."""
    assert step_ns(0) == 10 * NS_PER_MS
    assert step_ns(20 * NS_PER_MS) == 80 * NS_PER_MS


@given(st.integers(0, 10**6), st.integers(0, 10**9))
def test_the_back_off_doubles_up_to_half_a_lease(failures: int, round_trip_ns: int) -> None:
    """It never shrinks with more failures, and never goes beyond."""
    longest = max_backoff_ns(failures, round_trip_ns, LEASE_NS)
    assert longest <= max_backoff_ns(failures + 1, round_trip_ns, LEASE_NS) <= LEASE_NS // 2
    assert longest >= min(step_ns(round_trip_ns), LEASE_NS // 2)


ABLE = CandidateNode("b", 100, contends=True, sees_majority=True, seen_at=0)


def ask(to: str | None, *candidates: CandidateNode, seen_ms_ago: int = 0) -> SuccessorChoice:
    """What a leader answers that sees these other nodes."""
    node = Driver()
    node.lead()
    now = round(node.now_ms * NS_PER_MS)
    node.handle(
        NodeRegistryRead(tuple(replace(c, seen_at=now - seen_ms_ago * NS_PER_MS) for c in candidates))
    )
    return node.elector.choose_successor(to, now)


def test_the_best_ranked_able_node_would_be_named() -> None:
    """Priority goes first; a better one that cannot lead is passed over."""
    weak, strong = replace(ABLE, priority=50), replace(ABLE, node="c")
    strongest = replace(ABLE, node="d", priority=200, sees_majority=False)
    assert ask(None, weak, strong, strongest) == SuccessorChoice("c")


def test_the_node_that_is_asked_for_would_be_named() -> None:
    """Even if another one ranks before it."""
    assert ask("b", replace(ABLE, priority=50), replace(ABLE, node="c")) == SuccessorChoice("b")


@pytest.mark.parametrize(
    ("candidate", "sentence"),
    [
        (replace(ABLE, priority=0), "b only observes: its priority is 0"),
        (replace(ABLE, contends=False, paused=True, reason="kernel"), "b is paused: kernel"),
        (replace(ABLE, contends=False, paused=True), "b is paused"),
        (replace(ABLE, contends=False, fit=False, reason="load 9.1"), "b is unhealthy: load 9.1"),
        (replace(ABLE, contends=False), "b is not eligible to lead: `leader status` there says why"),
        (replace(ABLE, sees_majority=False), "b cannot reach a majority of the Redis servers"),
    ],
)
def test_a_node_that_cannot_lead_is_refused_with_the_reason(candidate: CandidateNode, sentence: str) -> None:
    """The same sentence stands alone, and in the list of all when nobody was named."""
    assert ask("b", candidate) == SuccessorChoice("", sentence)
    assert ask(None, candidate) == SuccessorChoice("", f"no other node is able to lead: {sentence}")


def test_a_node_not_seen_for_a_lease_is_refused() -> None:
    """How long ago it was seen is said; a moment before that, it is named."""
    assert ask("b", ABLE, seen_ms_ago=LEASE_MS) == SuccessorChoice("", "b was last seen 12 s ago")
    assert ask("b", ABLE, seen_ms_ago=LEASE_MS - 1) == SuccessorChoice("b")


def test_an_unknown_node_and_this_node_itself_are_refused() -> None:
    """Whoever mistypes a name sees the right ones."""
    others = (ABLE, replace(ABLE, node="c"))
    assert ask("x", *others).refusal == "no other node of default is called x: the others are b, c"
    assert ask("x").refusal == "no other node of default is called x: the others are none"
    assert ask("a", *others).refusal == "a is the node that leads default already"
    assert ask(None) == SuccessorChoice("", "there is no other node")


def test_a_node_that_does_not_lead_says_who_does() -> None:
    """As far as a majority of the instances names somebody; before any has answered, it is unknown."""
    node = Driver()
    unknown = "a does not lead default: who does is unknown: this node sees no majority"
    assert node.elector.choose_successor(None, 0).refusal == unknown
    node.answer_all(held())
    assert node.elector.choose_successor("c", 0).refusal == "a does not lead default: b does"


DELAY_NS = 30_000 * NS_PER_MS
US, BETTER = LeaseHolder("a", "i", 7), LeaseHolder("b", "i", 8)


def tried() -> PreemptionPolicy:
    """What a node knows that has just made room for b."""
    preference = PreemptionPolicy("default", 50, 30_000, LEASE_NS)
    preference.update_candidates([CandidateNode("b", 100, True, True, 0)], 0)
    preference.begin_attempt("b", US.term, 0)
    return preference


def see(preference: PreemptionPolicy, holder: LeaseHolder | None, since: int, until: int) -> None:
    """The records name this holder from one instant to another, looked at each second."""
    for now in range(since, until + 1, 1000 * NS_PER_MS):
        preference.evaluate_attempt(holder, now)


def test_a_successor_that_leads_when_the_pause_is_over_has_succeeded() -> None:
    """The next one is waited for no longer than this one was."""
    preference = tried()
    see(preference, BETTER, 1000 * NS_PER_MS, DELAY_NS)
    see(preference, LeaseHolder("a", "i", 9), DELAY_NS + 1, DELAY_NS + LEASE_NS)
    assert preference.current_delay_ns == DELAY_NS


def test_whoever_else_leads_before_makes_it_fail() -> None:
    """Each such failure doubles the pause."""
    preference = tried()
    see(preference, BETTER, 1000 * NS_PER_MS, DELAY_NS // 2)
    preference.evaluate_attempt(LeaseHolder("a", "i", 9), DELAY_NS // 2 + 1)
    assert preference.current_delay_ns == 2 * DELAY_NS


def test_a_claim_that_its_node_has_not_heard_of_is_no_success() -> None:
    """Its records name the successor for less than a lease, since nobody renews them."""
    preference = tried()
    see(preference, BETTER, DELAY_NS, DELAY_NS + LEASE_NS // 2)
    preference.evaluate_attempt(LeaseHolder("a", "i", 9), DELAY_NS + LEASE_NS)
    assert preference.current_delay_ns == 2 * DELAY_NS
