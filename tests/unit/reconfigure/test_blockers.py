"""When may a change of the quorum take its next step?"""

from dataclasses import replace

from leader.protocol.calls import QuorumCompatibilityKey
from leader.protocol.quorum import JointQuorum
from leader.reconfigure.cluster_state import change_blockers
from tests.unit.agent.test_membership_registry import ENTRY

WALL_MS = 1_790_000_100_000
BEFORE, LIST = ("x", "y", "z"), ("x", "v", "w")
FIRST = QuorumCompatibilityKey(1, "before", 10_000)
STEP = QuorumCompatibilityKey(2, "list", 10_000, "before", 10_000)
VOTERS = JointQuorum((LIST, BEFORE))
RUNNING = replace(ENTRY, generation=2, started_ms=WALL_MS - 60_000)


def told(*ours: str, **nodes: int) -> list[str]:
    """What stands in the way where these instances keep the step, and these nodes run which generation."""
    kept = {name: STEP if name in ours else FIRST for name in "xyzvw"}
    entries = {name: replace(RUNNING, generation=generation) for name, generation in nodes.items()}
    return change_blockers(STEP, VOTERS, kept, entries, WALL_MS)


def test_it_may_where_every_node_runs_the_step_and_a_leader_has_renewed_at_both_lists() -> None:
    """A minority of either list may be away."""
    assert told(*"xyv", a=2, b=2) == []


def test_a_node_of_another_generation_is_named_with_the_ways_out() -> None:
    """It has to follow, or be forgotten."""
    (sentence,) = told(*"xyzvw", a=2, b=1)
    assert "node b runs generation 1: repeat the change there" in sentence
    assert "leader forget b" in sentence


def test_a_node_that_is_ahead_is_to_be_followed() -> None:
    """Its file is the later one, so it is this node that has to change."""
    (sentence,) = told(*"xyzvw", a=2, b=3)
    assert "node b runs generation 3 already: repeat the change on this node" in sentence
    assert "leader forget b" in sentence


def test_a_majority_of_the_old_list_alone_is_not_enough() -> None:
    """The first leader after the next step might share no instance with the last one before."""
    (sentence,) = told(*"yz", a=2)
    assert "2 of 5 servers store generation 2: a leader that runs it has to renew at 2 more" in sentence


def test_while_the_old_list_alone_may_know_of_a_tick_it_is_waited_for() -> None:
    """As long as a tick is remembered, from the last node's step on; not if only the lease changes."""
    late = {"a": RUNNING, "b": replace(RUNNING, started_ms=WALL_MS - 7_000)}
    kept = dict.fromkeys("xyzvw", STEP)
    (sentence,) = change_blockers(STEP, VOTERS, kept, late, WALL_MS)
    assert "node b has run generation 2 for only 7s" in sentence
    assert "wait for 45s" in sentence
    assert change_blockers(STEP, JointQuorum((LIST, LIST)), kept, late, WALL_MS) == []


def test_a_lease_that_is_longer_than_a_tick_is_remembered_is_waited_for() -> None:
    """Jobs of a leader of the old list that was killed run until its deadline."""
    step = replace(STEP, previous_lease_ms=120_000)
    nodes = {"a": replace(RUNNING, started_ms=WALL_MS - 119_000)}
    kept = dict.fromkeys("xyzvw", step)
    (sentence,) = change_blockers(step, VOTERS, kept, nodes, WALL_MS)
    assert "wait for 2m" in sentence
    assert change_blockers(step, VOTERS, kept, nodes, WALL_MS + 1_000) == []
