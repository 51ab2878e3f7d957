"""The losses and returns that `leader top` finds by comparing statuses."""

from dataclasses import replace

import pytest

from leader.base.snapshot import StoppedNodeView
from leader.display.short_names import ShortNames
from leader.display.top.events import availability_events
from leader.display.top.outages import AvailabilityChange, ChangeKind, OutageTracker
from tests.unit.display.job_examples import WALL_MS
from tests.unit.display.panel_examples import THREE, WITHOUT_MAJORITY, with_server, with_silent_node

TWO_NODES = replace(THREE, nodes=THREE.nodes[:2])
NO_VOTE = with_server(votes=False)
STOPPED = replace(TWO_NODES, stopped=(StoppedNodeView("web-3", 2000),))
SELF_SILENT = replace(
    THREE, nodes=tuple(replace(n, seen_ms_ago=60_000 * (n.name == "web-2")) for n in THREE.nodes)
)


def changes(statuses, offline_before_s=None) -> list[tuple[int, str, str]]:
    """Return the second, the kind and the name of each change, given the statuses by their second."""
    tracker = OutageTracker()
    for second, view in statuses.items():
        tracker.observe(view, WALL_MS + 1000 * second, was_offline=second in (0, offline_before_s))
    assert tracker.started_ms == WALL_MS
    return [((at_ms - WALL_MS) // 1000, kind, name) for at_ms, kind, name in tracker.changes]


@pytest.mark.parametrize(
    ("statuses", "expected"),
    [
        ({0: THREE, 1: with_silent_node(10)}, [(-9, "node-silent", "web-3")]),
        ({0: replace(THREE, tolerates=0), 1: replace(TWO_NODES, tolerates=0)}, [(1, "node-left", "web-3")]),
        ({0: TWO_NODES, 1: THREE}, [(1, "node-joined", "web-3")]),
        ({0: THREE, 1: SELF_SILENT}, []),
        (
            {0: with_silent_node(20), 1: TWO_NODES, 2: THREE},
            [(-20, "node-silent", "web-3"), (2, "node-joined", "web-3")],
        ),
        (
            {0: THREE, 5: STOPPED, 6: STOPPED, 9: THREE},
            [(3, "node-stopped", "web-3"), (9, "node-back", "web-3")],
        ),
        ({0: TWO_NODES, 1: WITHOUT_MAJORITY, 2: THREE, 20: THREE}, []),
        (
            {0: with_silent_node(20), 1: WITHOUT_MAJORITY, 2: THREE, 3: THREE},
            [(-20, "node-silent", "web-3"), (2, "node-back", "web-3")],
        ),
        ({0: THREE, 1: WITHOUT_MAJORITY, 10: TWO_NODES, 11: TWO_NODES}, [(11, "node-left", "web-3")]),
        ({0: THREE, 9: with_server(problem="timeout", answered_ms_ago=5000)}, [(4, "server-lost", "c")]),
        ({0: THREE, 9: with_server(answered_ms_ago=5000)}, []),
        ({0: THREE, 9: with_server(votes=False, answered_ms_ago=None)}, [(9, "server-lost", "c")]),
        ({0: NO_VOTE, 9: THREE}, [(9, "server-back", "c")]),
    ],
)
def test_each_loss_and_return_is_recorded_once(statuses, expected):
    """A node is silent after a lease, and a server after half a lease of errors."""
    assert changes(statuses) == expected


def test_losses_count_again_one_lease_after_the_agent_is_back():
    """Until then, it may not have heard from the others yet."""
    faulty = replace(NO_VOTE, nodes=TWO_NODES.nodes)
    found = changes({0: THREE, 30: faulty, 39: faulty, 40: faulty}, offline_before_s=30)
    assert found == [(40, "server-lost", "c"), (40, "node-left", "web-3")]


@pytest.mark.parametrize(
    ("found", "sentences"),
    [
        ([(0, "node-silent", "a"), (5000, "node-silent", "b")], ["2 nodes went silent: a, b"]),
        ([(0, "node-silent", "a"), (5001, "node-silent", "b")], ["node a went silent", "node b went silent"]),
        ([(0, "node-silent", "r1"), (1, "node-back", "b")], ["node r1 went silent", "node b came back"]),
        ([(0, "server-lost", "r1")], ["the Redis server on web-1 became unavailable"]),
        ([(0, "server-back", "r1"), (1, "server-back", "r2")], ["2 Redis servers came back: r1, r2"]),
    ],
)
def test_changes_of_one_kind_within_five_seconds_are_one_event(found, sentences):
    """Servers are named after their machines if all of those are known."""
    found = [AvailabilityChange(WALL_MS + ms, ChangeKind(kind), name) for ms, kind, name in found]
    events = availability_events(found, ShortNames(), {"r1": "web-1"})
    assert [event.sentence.text for event in events] == sentences
