"""For which former leader a call waits after the only Redis server has changed."""

import pytest

from leader.base.durations import SECOND_NS
from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseRecordVersion, LeaseState
from leader.jobs.claims.failover import FormerLeaderTracker

CHANGED_S = 100


def record(process: str, state: LeaseState = LeaseState.FRESH, node: str = "") -> LeaseRecord:
    """Build a lease record of a server process."""
    return LeaseRecord(
        process, LeaseRecordVersion(1, "n"), state, 1, LeaseHolder(node, "i", 1) if node else None
    )


LED_BY_A, FRESH = record("old:1", LeaseState.HELD, "a"), record("new:2")


def tracker_after(*records: LeaseRecord) -> FormerLeaderTracker:
    """Return the tracker of node b, which has seen these records and no registration."""
    tracker = FormerLeaderTracker("b", 10 * SECOND_NS)
    for each in records:
        tracker.sample({"default": (each, CHANGED_S * SECOND_NS)}, lambda _node, _server: None)
    return tracker


def awaited(
    tracker: FormerLeaderTracker, called_s: float = 95, now_s: float = 110, election="default"
) -> str:
    """Return the node for which a call waits."""
    return tracker.awaited_node(election, int(called_s * SECOND_NS), int(now_s * SECOND_NS))


@pytest.mark.parametrize(("called_s", "node"), [(95, "a"), (104.9, "a"), (105, "")])
def test_call_waits_if_it_was_made_up_to_half_a_lease_after_the_change(called_s, node) -> None:
    """Other elections are not affected."""
    tracker = tracker_after(LED_BY_A, FRESH)
    assert (awaited(tracker, called_s), awaited(tracker, called_s, election="other")) == (node, "")


@pytest.mark.parametrize(
    "records",
    [
        [FRESH],
        [LED_BY_A, record("old:2")],
        [record("old:1", LeaseState.HELD, "b"), FRESH],
        [record("old:1", LeaseState.RELEASED, "a"), FRESH],
    ],
    ids=["first record", "new replication ID", "own leadership", "released"],
)
def test_call_waits_for_nobody_unless_another_node_led_on_another_server(records) -> None:
    """A server changes its replication ID for its first replica."""
    assert awaited(tracker_after(*records)) == ""


def test_second_change_before_an_election_keeps_the_former_leader() -> None:
    """The server in between has had no leader."""
    assert awaited(tracker_after(LED_BY_A, FRESH, record("third:3"))) == "a"


def test_wait_ends_a_fifth_of_a_lease_after_the_first_registration_on_the_new_server() -> None:
    """Later registrations do not prolong it."""
    tracker = tracker_after(LED_BY_A, FRESH)
    for registered_s in (108, 109):
        registrations = {("a", "new"): registered_s * SECOND_NS}
        tracker.sample({}, lambda *key, known=registrations: known.get(key))
    assert (awaited(tracker, now_s=109.9), awaited(tracker, now_s=110)) == ("a", "")
