"""The successor that a leader prefers among the nodes that can lead."""

from dataclasses import replace

import pytest

from leader.election.rules.events import CandidateNode
from leader.election.rules.successors import SuccessorChoice, SuccessorSelector
from tests.unit.election.rules.handover_reports import Report

LEASE_NS = 1000
NOW = 50 * LEASE_NS


def make_selector(*descriptions: str) -> SuccessorSelector:
    """Return the selector of node m. Each description is a node's name and its traits, best priority first.

    A `new` node started just under a lease ago, and any other exactly a lease ago.
    """
    nodes = {name: traits for name, *traits in map(str.split, descriptions)}
    candidates = tuple(
        CandidateNode(
            name,
            priority=100 - index,
            contends=True,
            sees_majority=True,
            seen_at=NOW,
            leaves="leaves" in traits,
            policy_report=Report(ranks_last="last" in traits),
            is_copy="copy" in traits,
        )
        for index, (name, traits) in enumerate(nodes.items())
    )
    return SuccessorSelector(
        "default",
        "m",
        candidates,
        {(name, ""): NOW - LEASE_NS + ("new" in traits) for name, traits in nodes.items()},
        NOW,
        LEASE_NS,
        unsuitable=frozenset(name for name, traits in nodes.items() if "unsuitable" in traits),
        possibly_stopped=frozenset(name for name, traits in nodes.items() if "stopped" in traits),
    )


@pytest.mark.parametrize("drawback", ["new", "leaves", "last", "unsuitable", "stopped", "copy"])
def test_node_with_a_drawback_is_chosen_only_as_a_last_resort(drawback: str) -> None:
    """Node b has the highest priority."""
    assert make_selector(f"b {drawback}", "c", "d").best() == SuccessorChoice("c")
    assert make_selector(f"b {drawback}", f"c {drawback}").best() == SuccessorChoice("b")


@pytest.mark.parametrize(
    ("nodes", "successor"),
    [
        (["b last", "c new"], "c"),
        (["b last", "c unsuitable"], "c"),
        (["b copy", "c new"], "c"),
        (["b copy", "x leaves"], "b"),
        (["b copy", "x leaves", "d"], "d"),
        (["b stopped", "x leaves", "d"], "d"),
        (["b leaves", "x leaves"], "x"),
    ],
    ids=str,
)
def test_least_harmful_drawback_decides_the_successor(nodes: list[str], successor: str) -> None:
    """If all nodes wait to restart, only those after this one in order of name take over."""
    assert make_selector(*nodes).best() == SuccessorChoice(successor)


@pytest.mark.parametrize(
    ("changes", "refusal"),
    [
        ({"paused": True}, "b is paused"),
        ({"fit": False, "reason": "no disk"}, "b is unhealthy: no disk"),
    ],
)
def test_refusal_includes_a_nodes_reason_only_if_it_gave_one(changes: dict, refusal: str) -> None:
    """The sentence does not end in a colon."""
    selector = make_selector("b")
    assert (
        selector.ineligibility_reason(replace(selector.candidates[0], contends=False, **changes)) == refusal
    )


def test_only_node_of_a_cluster_has_no_successor() -> None:
    """There are no reasons to list."""
    assert make_selector().best() == SuccessorChoice("", "there is no other node")
