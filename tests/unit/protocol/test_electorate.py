"""What a candidate knows of the quorum and of the others."""

from dataclasses import replace

from leader.protocol.calls import (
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
from leader.protocol.electorate import TEN_YEARS_MS, ElectionStateTracker
from leader.protocol.events import NS_PER_MS, CandidateNode, LeaseReplyReceived
from leader.protocol.quorum import JointQuorum

LEASE_MS = 1000
LEASE_NS = LEASE_MS * NS_PER_MS
WALL_MS = 1_790_000_000_000
CONFIGURATION = QuorumCompatibilityKey(1, "list", LEASE_MS)
HOLDER = LeaseHolder("b", "b-1", 7)


def made(instances: str = "xyz", known_term: int = 0) -> ElectionStateTracker:
    """An electorate of instances of one letter each."""
    return ElectionStateTracker(JointQuorum((tuple(instances),)), CONFIGURATION, known_term, 0)


def show(
    electorate: ElectionStateTracker,
    name: str,
    state: LeaseState = LeaseState.FRESH,
    *,
    term: int = 0,
    wall_ms: int = WALL_MS,
    now: int = 0,
) -> None:
    """Let an instance show a record; a released one names c as successor."""
    witness = electorate.trackers[name]
    holder = None if state is LeaseState.FRESH else HOLDER
    successor = "c" if state is LeaseState.RELEASED else None
    record = LeaseRecord(f"p{name}", LeaseRecordVersion(1, "n"), state, term, holder, 0, successor)
    witness.on_send(f"{name}{now}", ObserveLease(), now)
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
    witness.on_reply(reply, now)
    electorate.record_reply(witness, reply)
    electorate.record_term(witness, record)


def test_the_election_opens_when_the_q_th_record_may_be_taken() -> None:
    """Not at the first, and not before a majority answers."""
    electorate = made()
    show(electorate, "x", now=0)
    assert electorate.opens_at() is None
    show(electorate, "y", now=300)
    assert electorate.opens_at() == 300 + LEASE_NS
    show(electorate, "z", LeaseState.RELEASED, now=400)
    assert electorate.opens_at() == LEASE_NS
    assert [w.name for w in electorate.takeable(LEASE_NS)] == ["x", "z"]


def test_somebody_may_lead_unseen_where_silent_instances_could_make_the_majority() -> None:
    """Alone, or with one that names a holder; not once that record has stood for its lease."""
    electorate = made()
    show(electorate, "x")
    assert electorate.may_have_unseen_holder(0)
    show(electorate, "y", LeaseState.HELD)
    witness = electorate.trackers["y"]
    witness.record = replace(witness.record, lease_ms=LEASE_MS)
    assert electorate.current_holder(0) is None
    assert electorate.may_have_unseen_holder(0)
    assert not electorate.may_have_unseen_holder(LEASE_NS + 1)


def test_the_next_term_is_above_what_was_seen_and_not_below_the_clocks() -> None:
    """The greater of the two."""
    electorate = made()
    assert electorate.next_term() == 1
    show(electorate, "x", term=WALL_MS - 5)
    assert electorate.next_term() == WALL_MS
    show(electorate, "y", term=WALL_MS + 20)
    assert electorate.next_term() == WALL_MS + 21


def test_a_term_within_ten_years_is_believed_one_beyond_is_not() -> None:
    """Counted from the agent's own clock, or from the instances' if those are ahead."""
    electorate = made()
    show(electorate, "x", term=WALL_MS + TEN_YEARS_MS)
    assert electorate.known_term == WALL_MS + TEN_YEARS_MS
    show(electorate, "y", term=WALL_MS + TEN_YEARS_MS + 1)
    assert electorate.known_term == WALL_MS + TEN_YEARS_MS
    assert [w.name for w in electorate.takeable(LEASE_NS)] == ["x"]


def test_the_clocks_of_a_majority_can_make_a_far_term_believable() -> None:
    """An agent whose own clock stands in the past follows the instances."""
    electorate = made()
    ahead = WALL_MS + 2 * TEN_YEARS_MS
    for name in "xy":
        show(electorate, name, wall_ms=ahead)
    show(electorate, "z", term=ahead, wall_ms=ahead)
    assert electorate.known_term == ahead


def test_a_term_that_was_believed_once_stays_believed() -> None:
    """The state directory's word counts."""
    known = WALL_MS + 3 * TEN_YEARS_MS
    electorate = made(known_term=known)
    show(electorate, "x", term=known)
    assert electorate.trackers["x"].plausible


def test_the_last_exact_number_is_never_learnt() -> None:
    """Else there would be no next term."""
    electorate = made()
    for name in "xyz":
        show(electorate, name, wall_ms=2**53)
    show(electorate, "x", term=MAX_TERM, wall_ms=2**53, now=1)
    assert electorate.known_term == 0


def candidate(node: str, priority: int = 100, processes: tuple[tuple[str, str], ...] = ()) -> CandidateNode:
    """A live candidate."""
    return CandidateNode(node, priority, True, True, 0, processes)


def test_a_better_candidate_is_waited_for_a_worse_one_is_not() -> None:
    """A step for each that goes before."""
    electorate = made()
    electorate.record_candidates((candidate("b", 200), candidate("c", 50)), 0)
    assert electorate.claim_delay_ns("default", "a", 100, 0) == 10 * NS_PER_MS
    assert electorate.claim_delay_ns("default", "a", 300, 0) == 0


def test_the_node_whose_record_runs_out_is_not_waited_for() -> None:
    """It is the one that has gone; one that took a record just now has not."""
    electorate = made()
    show(electorate, "x", LeaseState.HELD)
    rival = replace(candidate("b", 200), seen_at=LEASE_NS)
    electorate.record_candidates((rival,), LEASE_NS)
    assert electorate.claim_delay_ns("default", "a", 100, LEASE_NS - 1) > 0
    assert electorate.claim_delay_ns("default", "a", 100, LEASE_NS) == 0


def test_only_the_newest_release_names_a_successor() -> None:
    """An instance that missed what came later may keep an older one."""
    electorate = made()
    for number, name in enumerate("xyz"):
        show(electorate, name, LeaseState.RELEASED)
        witness = electorate.trackers[name]
        assert witness.record is not None
        holder, successor = LeaseHolder("b", "b-1", 8 - number), "dc"[min(number, 1)]
        witness.record = replace(witness.record, holder=holder, successor=successor)
    assert electorate.successors() == {"d"}


def test_the_successor_goes_at_once_and_the_others_hold_back() -> None:
    """For a tenth of the lease."""
    electorate = made()
    show(electorate, "x", LeaseState.RELEASED)
    assert electorate.claim_delay_ns("default", "c", 1, 0) == 0
    assert electorate.claim_delay_ns("default", "a", 100, 0) == LEASE_NS // 10


def test_two_servers_behind_one_name_contest_it_after_a_lease() -> None:
    """And not any more once it is mended."""
    electorate = made()
    show(electorate, "x")
    electorate.record_candidates((candidate("b", processes=(("x", "another"),)),), 0)
    assert electorate.ambiguous_instances(LEASE_NS - 1) == []
    assert electorate.ambiguous_instances(LEASE_NS) == ["x"]
    electorate.record_candidates((candidate("b", processes=(("x", "px"),)),), LEASE_NS - 1)
    assert electorate.ambiguous_instances(2 * LEASE_NS) == []
