"""What blocks a claim, and how long a candidate waits for better ones."""

from dataclasses import replace

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import LeaseHolder, QuorumCompatibilityKey
from leader.election.rules.election_state import TEN_YEARS_MS, ElectionStateTracker
from leader.election.rules.events import (
    CandidateNode,
    LeaseClaimBlockReason,
    LeaseClaimsBlocked,
    NodeRegistryRead,
)
from leader.election.rules.quorum import JointQuorum
from tests.rules.driver import (
    CONFIGURATION,
    HEARTBEAT_MS,
    IDENTITY,
    LEASE_MS,
    NAMES,
    WALL_MS,
    Driver,
    fresh,
    held,
    released,
)
from tests.unit.election.rules.handover_reports import Report

LEASE_NS, HEARTBEAT_NS = LEASE_MS * MILLISECOND_NS, HEARTBEAT_MS * MILLISECOND_NS
STEP_NS = 10 * MILLISECOND_NS
START = 1000 * LEASE_NS
OBSERVER = replace(IDENTITY, priority=0)
JOINT_OBSERVER = replace(OBSERVER, quorum=JointQuorum((NAMES, ("u", "v", "w"))))


def rival(node: str = "b", seen_at: int = START, **changes: object) -> CandidateNode:
    """Build a live candidate that outranks node a."""
    return replace(CandidateNode(node, 200, contends=True, sees_majority=True, seen_at=seen_at), **changes)


def started_state() -> ElectionStateTracker:
    """Return the view of an agent that started at `START`."""
    return ElectionStateTracker(IDENTITY.quorum, CONFIGURATION, 0, START)


# The delay before a claim.


@pytest.mark.parametrize(
    ("changes", "ranks_last", "delay_ns"),
    [
        ({}, False, STEP_NS),
        ({"contends": False}, False, 0),
        ({"policy_report": Report(ranks_last=True)}, False, 0),
        ({"priority": 1}, True, STEP_NS + LEASE_NS // 10),
        ({"policy_report": Report(ranks_last=True)}, True, STEP_NS),
    ],
    ids=["better", "paused", "rival ranks last", "this node ranks last", "both rank last"],
)
def test_claim_waits_for_a_live_better_node_and_longer_if_only_this_one_ranks_last(
    changes: dict, delay_ns: int, *, ranks_last: bool
) -> None:
    """A node without a working cron should lead only if no other can."""
    state = started_state()
    state.record_candidates((rival(**changes),), START)
    assert state.claim_delay_ns("default", "a", 100, START, ranks_last=ranks_last) == delay_ns


def test_node_that_ranks_last_waits_longer_if_any_rival_does_not() -> None:
    """The delay follows each new list of nodes."""
    state, last = started_state(), rival(policy_report=Report(ranks_last=True))
    delays = []
    for candidates in ((), (last, rival("c"))):
        state.record_candidates(candidates, START)
        delays.append(state.claim_delay_ns("default", "a", 100, START, ranks_last=True))
    assert delays == [0, 2 * STEP_NS + LEASE_NS // 10]


def test_claim_delay_reaches_a_second_behind_many_better_nodes_on_slow_servers() -> None:
    """A step is four round trips to the slowest server that responds: 4 x 75 ms, so four steps are capped."""
    node = Driver(OBSERVER)
    for name, moment_ms in (("x", 10), ("y", 75), ("z", 200)):
        node.wait_until(moment_ms)
        node.answer(name, fresh())
    node.wait(HEARTBEAT_MS)
    node.miss("z")
    state = node.elector.election_state
    assert state.round_trip_ns() == 75 * MILLISECOND_NS
    node.handle(NodeRegistryRead(tuple(rival(name, node.now_ns) for name in "bcdefg")))
    assert state.claim_delay_ns("default", "a", 100, node.now_ns) == 1000 * MILLISECOND_NS


@pytest.mark.parametrize(
    ("watch_began_ns", "rivals_started_ns", "head_start_ns"),
    [
        (0, [500, 700], 700),
        (100, [700], 600),
        (100, [50], 0),
        (0, [2 * HEARTBEAT_NS], HEARTBEAT_NS),
        (HEARTBEAT_NS, [HEARTBEAT_NS + 700], 700),
        (HEARTBEAT_NS + 1, [HEARTBEAT_NS + 700], 0),
        (-1, [700], 0),
    ],
)
def test_first_claim_after_startup_waits_for_better_nodes_that_started_later(
    watch_began_ns: int, rivals_started_ns: list[int], head_start_ns: int
) -> None:
    """They finish their watch later. A watch that began long after startup belongs to a failover."""
    state, opens = started_state(), START + watch_began_ns + LEASE_NS
    rivals = [rival(f"n{started}", START + started) for started in rivals_started_ns]
    state.record_candidates(tuple(rivals), opens)
    state.record_candidates(tuple(replace(one, seen_at=opens) for one in rivals), opens)
    assert state.claim_delay_ns("default", "a", 100, opens) == len(rivals) * STEP_NS + head_start_ns


def test_first_claim_gives_no_head_start_to_a_node_without_a_majority() -> None:
    """It could not win."""
    state, opens = started_state(), START + LEASE_NS
    state.record_candidates((rival(seen_at=START + 700, sees_majority=False),), opens)
    assert state.claim_delay_ns("default", "a", 100, opens) == STEP_NS


def test_release_without_a_successor_and_a_later_leader_name_no_successor() -> None:
    """Only the newest release counts, and a held record is none."""
    node = Driver(OBSERVER)
    node.answer("x", released(successor="c"))
    node.answer("y", held(holder=LeaseHolder("d", "d-1", 9)))
    assert node.elector.election_state.successors() == {"c"}
    node.answer("z", released(holder=LeaseHolder("c", "c-1", 8)))
    assert node.elector.election_state.successors() == set()


@pytest.mark.parametrize(("seen_later_ns", "stopped"), [(0, {"b"}), (1, set())])
def test_node_may_have_stopped_until_it_registers_after_its_release(seen_later_ns, stopped) -> None:
    """The release arrives as a notification. Holding the lease is no such sign."""
    node = Driver(OBSERVER)
    node.wait(100)
    node.answer("x", held())
    node.handle(NodeRegistryRead((rival(seen_at=node.now_ns + seen_later_ns),)))
    assert node.elector.election_state.possibly_stopped() == set()
    node.notice("x", released(2))
    assert node.elector.election_state.possibly_stopped() == stopped


def test_holders_term_counts_as_seen_although_the_records_own_is_lower() -> None:
    """No agent writes such a record, but the next term must exceed both (R2)."""
    node = Driver(OBSERVER)
    node.answer("x", replace(held(), term=0))
    assert node.elector.election_state.known_term == held().holder.term


def test_lease_may_open_from_the_moment_at_which_one_record_is_takeable() -> None:
    """Before that, the elector skips the computation of a claim."""
    node = Driver(OBSERVER)
    node.answer("x", held())
    state = node.elector.election_state
    assert (state.may_open_by(LEASE_NS - 1), state.may_open_by(LEASE_NS)) == (False, True)


# Configurations (rule R10).

OUTDATED = QuorumCompatibilityKey(1, "first list", LEASE_MS)
ADJACENT = QuorumCompatibilityKey(4, "the list", LEASE_MS, "second list", LEASE_MS)
CURRENT = QuorumCompatibilityKey(5, "the list", LEASE_MS)
FOREIGN = replace(CURRENT, fingerprint="another list")


def observer_of(*stored: QuorumCompatibilityKey | None) -> Driver:
    """Return an observer of generation 5, whose servers store these configurations."""
    node = Driver(replace(OBSERVER, configuration=CURRENT))
    node.wait(10 * LEASE_MS)
    for name, configuration in zip(NAMES, stored, strict=True):
        node.answer(name, fresh(), configuration=configuration)
    return node


@pytest.mark.parametrize(
    ("stored", "is_accepted"),
    [
        ((None, None, ADJACENT), True),
        ((FOREIGN, CURRENT, CURRENT), True),
        ((OUTDATED, ADJACENT, CURRENT), True),
        ((OUTDATED, None, CURRENT), False),
        ((FOREIGN, ADJACENT, CURRENT), False),
    ],
)
def test_outdated_server_is_overruled_by_a_majority_that_has_moved_on(stored, is_accepted) -> None:
    """Any other conflict is overruled only by a majority with exactly this node's configuration."""
    node = observer_of(*stored)
    assert node.elector.election_state.accepts_configuration(node.now_ns) is is_accepted


@pytest.mark.parametrize(
    ("generation", "unseen_ns", "is_accepted"),
    [(3, LEASE_NS - 1, False), (3, LEASE_NS, True), (4, 0, True), (0, 0, True)],
    ids=["two steps behind", "gone", "one step behind", "unknown generation"],
)
def test_outdated_server_is_not_overruled_while_a_live_node_is_two_steps_behind(
    generation, unseen_ns, is_accepted
) -> None:
    """That node may still lead on the old list."""
    node = observer_of(OUTDATED, ADJACENT, CURRENT)
    others = rival("b", node.now_ns - unseen_ns, generation=generation), rival("c", node.now_ns, generation=5)
    node.handle(NodeRegistryRead(others))
    assert node.elector.election_state.accepts_configuration(node.now_ns) is is_accepted


def test_block_names_the_refusing_server_and_the_node_that_configured_it() -> None:
    """The test driver's replies name node a."""
    node = observer_of(None, FOREIGN, None)
    block = LeaseClaimsBlocked(LeaseClaimBlockReason.OTHER_CONFIGURATION, "y", "a")
    assert node.elector.election_state.claim_block(node.now_ns) == block


# Two servers behind one name (rule R7).


@pytest.mark.parametrize(
    ("name", "process", "unseen_ns", "ambiguous"),
    [
        ("x", "other:1", LEASE_NS - 1, ["x"]),
        ("x", "other:1", LEASE_NS, []),
        ("x", "run:2", 0, []),
        ("unlisted", "other:1", 0, []),
    ],
    ids=["another server", "stale report", "another replication ID", "unknown name"],
)
def test_only_a_live_nodes_report_of_another_run_id_makes_a_name_ambiguous(
    name: str, process: str, unseen_ns: int, ambiguous: list[str]
) -> None:
    """The conflict must last for a lease."""
    node = Driver(OBSERVER)
    node.wait(10 * LEASE_MS)
    node.answer("x", held(process="run:1"))
    node.handle(NodeRegistryRead((rival(seen_at=node.now_ns - unseen_ns, processes=((name, process),)),)))
    state = node.elector.election_state
    assert state.ambiguous_instances(node.now_ns + LEASE_NS - 1) == []
    assert state.ambiguous_instances(node.now_ns + LEASE_NS) == ambiguous


def test_server_that_has_stopped_responding_is_not_ambiguous() -> None:
    """It may have restarted, which the other node has seen first."""
    node = Driver(OBSERVER)
    node.answer("x", held(process="run:1"))
    node.wait(HEARTBEAT_MS)
    node.miss("x")
    node.handle(NodeRegistryRead((rival(seen_at=node.now_ns, processes=(("x", "other:1"),)),)))
    assert node.elector.election_state.ambiguous_instances(node.now_ns + LEASE_NS) == []


# Two lists during a quorum change.


def test_later_of_two_lists_clocks_decides_the_next_term_and_the_plausible_terms() -> None:
    """Terms must not fall behind those that either list has seen."""
    node, ahead_ms = Driver(JOINT_OBSERVER), WALL_MS + 2 * TEN_YEARS_MS
    node.answer_all(fresh(), "x", "y")
    for name in "uv":
        node.answer(name, fresh(), wall_ms=ahead_ms)
    state = node.elector.election_state
    assert state.next_term() == ahead_ms
    node.answer("z", fresh(term=ahead_ms))
    assert state.known_term == ahead_ms


def test_higher_term_is_the_current_holder_if_each_list_shows_another() -> None:
    """The list with the lower term has missed an election."""
    node, newer = Driver(JOINT_OBSERVER), LeaseHolder("c", "c-1", 8)
    node.answer_all(held(), "x", "y")
    node.answer_all(held(holder=newer), "u", "v")
    assert node.elector.election_state.current_holder(0) == newer
