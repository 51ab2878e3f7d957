"""A candidate's view of the quorum and of the other candidates."""

from dataclasses import replace

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import (
    MAX_TERM,
    LeaseHolder,
    LeaseOperationResult,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseState,
    LeaseVerdict,
    ObserveLease,
    QuorumCompatibilityKey,
)
from leader.election.rules.election_state import TEN_YEARS_MS, ElectionStateTracker
from leader.election.rules.events import CandidateNode, LeaseReplyReceived
from leader.election.rules.quorum import JointQuorum

LEASE_MS = 1000
LEASE_NS = LEASE_MS * MILLISECOND_NS
WALL_MS = 1_790_000_000_000
CONFIGURATION = QuorumCompatibilityKey(1, "list", LEASE_MS)
HOLDER = LeaseHolder("b", "b-1", 7)


def make_tracker(instances: str = "xyz", known_term: int = 0) -> ElectionStateTracker:
    """Build a tracker whose instances have one-letter names."""
    return ElectionStateTracker(JointQuorum((tuple(instances),)), CONFIGURATION, known_term, 0)


def observe(
    electorate: ElectionStateTracker,
    name: str,
    state: LeaseState = LeaseState.FRESH,
    *,
    term: int = 0,
    wall_ms: int = WALL_MS,
    now: int = 0,
) -> None:
    """Deliver a record from an instance. A released record names c as successor."""
    tracker = electorate.trackers[name]
    holder = None if state is LeaseState.FRESH else HOLDER
    successor = "c" if state is LeaseState.RELEASED else None
    record = LeaseRecord(f"p{name}", LeaseRecordVersion(1, "n"), state, term, holder, 0, successor)
    tracker.on_send(f"{name}{now}", ObserveLease(), now)
    reply = LeaseReplyReceived(
        name,
        f"{name}{now}",
        record.process,
        wall_ms,
        WALL_MS,
        None,
        "",
        LeaseOperationResult(LeaseVerdict.OBSERVED, record),
    )
    tracker.on_reply(reply, now)
    electorate.record_reply(tracker, reply)
    electorate.record_term(tracker, record)


def test_election_opens_when_a_majority_of_records_is_takeable() -> None:
    """One takeable record is not enough, and a majority must have replied."""
    electorate = make_tracker()
    observe(electorate, "x", now=0)
    assert electorate.opens_at() is None
    observe(electorate, "y", now=300)
    assert electorate.opens_at() == 300 + LEASE_NS
    observe(electorate, "z", LeaseState.RELEASED, now=400)
    assert electorate.opens_at() == LEASE_NS
    assert [tracker.name for tracker in electorate.takeable(LEASE_NS)] == ["x", "z"]


def test_unseen_holder_is_possible_if_unresponsive_servers_could_form_majority() -> None:
    """They may form it alone or with a held record, but not once that record is unchanged for its lease."""
    electorate = make_tracker()
    observe(electorate, "x")
    assert electorate.may_have_unseen_holder(0)
    observe(electorate, "y", LeaseState.HELD)
    tracker = electorate.trackers["y"]
    tracker.record = replace(tracker.record, lease_ms=LEASE_MS)
    assert electorate.current_holder(0) is None
    assert electorate.may_have_unseen_holder(0)
    assert not electorate.may_have_unseen_holder(LEASE_NS + 1)


def test_next_term_exceeds_seen_terms_and_is_not_below_server_clocks() -> None:
    """The greater of the two values is used."""
    electorate = make_tracker()
    assert electorate.next_term() == 1
    observe(electorate, "x", term=WALL_MS - 5)
    assert electorate.next_term() == WALL_MS
    observe(electorate, "y", term=WALL_MS + 20)
    assert electorate.next_term() == WALL_MS + 21


def test_term_more_than_ten_years_ahead_is_implausible() -> None:
    """The limit counts from the agent's own clock, or from the instances' clocks if those are ahead."""
    electorate = make_tracker()
    observe(electorate, "x", term=WALL_MS + TEN_YEARS_MS)
    assert electorate.known_term == WALL_MS + TEN_YEARS_MS
    observe(electorate, "y", term=WALL_MS + TEN_YEARS_MS + 1)
    assert electorate.known_term == WALL_MS + TEN_YEARS_MS
    assert [tracker.name for tracker in electorate.takeable(LEASE_NS)] == ["x"]


def test_majority_of_server_clocks_makes_far_future_term_plausible() -> None:
    """An agent whose own clock is in the past follows the instances."""
    electorate = make_tracker()
    ahead = WALL_MS + 2 * TEN_YEARS_MS
    for name in "xy":
        observe(electorate, name, wall_ms=ahead)
    observe(electorate, "z", term=ahead, wall_ms=ahead)
    assert electorate.known_term == ahead


def test_previously_known_term_stays_plausible() -> None:
    """The term in the state directory is trusted."""
    known = WALL_MS + 3 * TEN_YEARS_MS
    electorate = make_tracker(known_term=known)
    observe(electorate, "x", term=known)
    assert electorate.trackers["x"].plausible


def test_max_term_is_never_adopted() -> None:
    """Otherwise there would be no next term."""
    electorate = make_tracker()
    for name in "xyz":
        observe(electorate, name, wall_ms=2**53)
    observe(electorate, "x", term=MAX_TERM, wall_ms=2**53, now=1)
    assert electorate.known_term == 0


def candidate(node: str, priority: int = 100, processes: tuple[tuple[str, str], ...] = ()) -> CandidateNode:
    """Build a live candidate."""
    return CandidateNode(node, priority, True, True, 0, processes)


def test_claim_is_delayed_only_for_higher_ranked_candidates() -> None:
    """The delay is one step for each candidate that ranks higher."""
    electorate = make_tracker()
    electorate.record_candidates((candidate("b", 200), candidate("c", 50)), 0)
    assert electorate.claim_delay_ns("default", "a", 100, 0) == 10 * MILLISECOND_NS
    assert electorate.claim_delay_ns("default", "a", 300, 0) == 0


def test_claim_is_not_delayed_for_node_whose_lease_expired() -> None:
    """That node has failed, unlike one that has just taken a record."""
    electorate = make_tracker()
    observe(electorate, "x", LeaseState.HELD)
    rival = replace(candidate("b", 200), seen_at=LEASE_NS)
    electorate.record_candidates((rival,), LEASE_NS)
    assert electorate.claim_delay_ns("default", "a", 100, LEASE_NS - 1) > 0
    assert electorate.claim_delay_ns("default", "a", 100, LEASE_NS) == 0


def test_only_newest_release_determines_the_successor() -> None:
    """An instance that missed later writes may still store an older release."""
    electorate = make_tracker()
    for number, name in enumerate("xyz"):
        observe(electorate, name, LeaseState.RELEASED)
        tracker = electorate.trackers[name]
        assert tracker.record is not None
        holder, successor = LeaseHolder("b", "b-1", 8 - number), "dc"[min(number, 1)]
        tracker.record = replace(tracker.record, holder=holder, successor=successor)
    assert electorate.successors() == {"d"}


def test_named_successor_claims_immediately_and_others_wait() -> None:
    """The others wait for a tenth of the lease."""
    electorate = make_tracker()
    observe(electorate, "x", LeaseState.RELEASED)
    assert electorate.claim_delay_ns("default", "c", 1, 0) == 0
    assert electorate.claim_delay_ns("default", "a", 100, 0) == LEASE_NS // 10


def test_name_with_two_servers_becomes_ambiguous_after_a_lease() -> None:
    """It stops being ambiguous once both nodes see the same server."""
    electorate = make_tracker()
    observe(electorate, "x")
    electorate.record_candidates((candidate("b", processes=(("x", "another"),)),), 0)
    assert electorate.ambiguous_instances(LEASE_NS - 1) == []
    assert electorate.ambiguous_instances(LEASE_NS) == ["x"]
    electorate.record_candidates((candidate("b", processes=(("x", "px"),)),), LEASE_NS - 1)
    assert electorate.ambiguous_instances(2 * LEASE_NS) == []
