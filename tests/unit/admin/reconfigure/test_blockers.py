"""The conditions that block the next step of a quorum change."""

from dataclasses import replace

from leader.admin.reconfigure.cluster_state import change_blockers
from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.quorum import JointQuorum
from tests.unit.membership.entry_example import ENTRY

WALL_MS = 1_790_000_100_000
BEFORE, LIST = ("x", "y", "z"), ("x", "v", "w")
FIRST = QuorumCompatibilityKey(1, "before", 10_000)
STEP = QuorumCompatibilityKey(2, "list", 10_000, "before", 10_000)
VOTERS = JointQuorum((LIST, BEFORE))
RUNNING = replace(ENTRY, generation=2, started_ms=WALL_MS - 60_000)


def blockers(*updated: str, **nodes: int) -> list[str]:
    """Return the blockers if these instances store the step and these nodes run the given generations."""
    stored = {name: STEP if name in updated else FIRST for name in "xyzvw"}
    entries = {name: replace(RUNNING, generation=generation) for name, generation in nodes.items()}
    return change_blockers(STEP, VOTERS, stored, entries, WALL_MS)


def test_next_step_is_allowed_once_all_nodes_and_both_majorities_are_updated() -> None:
    """A minority of either list may be unreachable."""
    assert blockers(*"xyv", a=2, b=2) == []


def test_node_on_older_generation_blocks_next_step() -> None:
    """The message offers both remedies: update the node or forget it."""
    (message,) = blockers(*"xyzvw", a=2, b=1)
    assert "b uses settings version 1" in message
    assert "change there" in message
    assert "leader forget b" in message


def test_quorum_change_is_blocked_if_peer_has_newer_generation() -> None:
    """Its configuration file is the newer one."""
    (message,) = blockers(*"xyzvw", a=2, b=3)
    assert "b uses settings version 3" in message
    assert "on this node" in message
    assert "leader forget b" in message


def test_majority_of_old_list_alone_blocks_next_step() -> None:
    """The first leader after the next step might share no instance with the last leader before it."""
    (message,) = blockers(*"yz", a=2)
    assert "2 of 5 Redis servers" in message
    assert "2 more" in message


def test_server_list_change_waits_one_gap_for_recent_ticks() -> None:
    """Only the old list may know a tick.

    The wait counts from the last node's step; a lease change has none.
    """
    late = {"a": RUNNING, "b": replace(RUNNING, started_ms=WALL_MS - 7_000)}
    stored = dict.fromkeys("xyzvw", STEP)
    (message,) = change_blockers(STEP, VOTERS, stored, late, WALL_MS)
    assert "node b" in message
    assert "only 7s" in message
    assert "wait for 45s" in message
    assert change_blockers(STEP, JointQuorum((LIST, LIST)), stored, late, WALL_MS) == []


def test_server_list_change_waits_for_old_lease_if_longer_than_gap() -> None:
    """If a leader of the old list was killed, its jobs run until its deadline."""
    step = replace(STEP, previous_lease_ms=120_000)
    nodes = {"a": replace(RUNNING, started_ms=WALL_MS - 119_000)}
    stored = dict.fromkeys("xyzvw", step)
    (message,) = change_blockers(step, VOTERS, stored, nodes, WALL_MS)
    assert "wait for 2m" in message
    assert change_blockers(step, VOTERS, stored, nodes, WALL_MS + 1_000) == []
