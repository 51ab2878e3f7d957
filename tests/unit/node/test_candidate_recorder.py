"""Which nodes the record of the known candidates keeps, and when it is written."""

import json
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MINUTE_NS
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.membership.entry import MAX_NUMBER, NodeRegistryEntry, encode
from leader.membership.registry import NodeRegistry
from leader.model.known_candidates import MAX_CANDIDATES, MAX_ELECTIONS, LiveNode, update_known_candidates
from leader.node.candidate_recorder import KNOWN_CANDIDATES_SCHEMA, CandidateRecorder
from leader.records.table import ReplicatedRecordTable

A, B, C = (LiveNode(name, 1, {"default": 1}, contends=True) for name in "abc")
KNOWN = {"default": {"a": 1, "b": 1, "c": 1}}


def seen(names: str) -> dict[str, int]:
    """Return the time since each of these nodes was last seen."""
    return dict.fromkeys(names, 0)


@pytest.mark.parametrize(
    ("live", "seen_today", "expected"),
    [
        pytest.param([A, B], "abc", "abc", id="c has left today"),
        pytest.param([A, B], "ab", "ab", id="c left a day ago"),
        pytest.param([A], "a", "abc", id="b and c left a day ago"),
        pytest.param([], "", "abc", id="the registry is empty"),
        pytest.param([A, B._replace(contends=False)], "ab", "abc", id="b is no spare"),
        pytest.param([A, B._replace(priorities={"default": 0})], "abc", "ac", id="b became an observer"),
        pytest.param([A, B._replace(priorities={})], "abc", "ac", id="b left the election"),
    ],
)
def test_absent_node_expires_only_while_there_is_a_spare(live, seen_today, expected) -> None:
    """A live node that is no candidate is dropped at once."""
    assert update_known_candidates(KNOWN, live, seen(seen_today)) == {"default": dict.fromkeys(expected, 1)}


def test_absent_node_keeps_its_generation() -> None:
    """That shows that it has missed a quorum change."""
    updated = update_known_candidates(KNOWN, [A._replace(generation=3)], seen("abc"))
    assert updated == {"default": {"a": 3, "b": 1, "c": 1}}


def test_single_candidate_is_not_recorded() -> None:
    """Its observer is no candidate."""
    assert update_known_candidates({}, [A, B._replace(priorities={"default": 0})], seen("ab")) == {}


def test_full_record_ignores_new_nodes_and_prefers_live_ones() -> None:
    """A large cluster would otherwise rewrite it for each node."""
    live = [A._replace(name=f"n{number}") for number in range(MAX_CANDIDATES)]
    known = update_known_candidates({}, live, {})
    assert update_known_candidates(known, [A, *live], {}) == known
    assert update_known_candidates(known, [A, *live[1:]], {"n0": 0})["default"].keys() & {"a", "n0"} == {"a"}


def test_full_record_drops_the_least_recently_seen_node() -> None:
    """The order in which the record lists its nodes says nothing about when they died."""
    seen_ms_ago = {f"n{number}": 9000 - number for number in range(MAX_CANDIDATES)}
    updated = update_known_candidates({"default": dict.fromkeys(seen_ms_ago, 1)}, [A], seen_ms_ago)
    assert updated["default"].keys() == seen_ms_ago.keys() - {"n0"} | {"a"}


def test_largest_record_can_be_stored() -> None:
    """All names have the maximum length."""
    names = [str(number).rjust(MAX_NAME_LENGTH, "x") for number in range(2 * MAX_ELECTIONS)]
    live = [LiveNode(name, MAX_NUMBER, dict.fromkeys(names, 1), contends=True) for name in names[:20]]
    record = KNOWN_CANDIDATES_SCHEMA.encode(update_known_candidates({}, live, {}))
    assert len(json.dumps(record, separators=(",", ":"))) <= KNOWN_CANDIDATES_SCHEMA.max_chars


@pytest.mark.parametrize(
    ("has_synced", "has_majority", "expected"),
    [(True, True, {"default": {"a": 1, "b": 1}}), (False, True, {}), (True, False, {})],
)
def test_live_nodes_are_recorded_only_from_a_current_copy(has_synced, has_majority, expected) -> None:
    """Node c is dead, but still registered."""
    registry = NodeRegistry()
    entry = NodeRegistryEntry(
        "", "1", 1, 0, "i", contends=True, sees_majority=True, priorities={"default": 1}
    )
    ages_ms = {"a": 0, "b": 0, "c": 7_200_000}
    entries = [RawNodeRegistryEntry(name, age_ms, encode(entry)) for name, age_ms in ages_ms.items()]
    registry.update("server", entries, clock.now_ns())
    store = SimpleNamespace(
        table=ReplicatedRecordTable, has_synced=has_synced, has_majority=lambda: has_majority
    )
    recorder = CandidateRecorder(store, registry, 60 * MINUTE_NS)
    recorder.update()
    assert recorder.known == expected
    recorder.forget("b")
    assert (recorder.is_known("a"), recorder.is_known("b")) == (bool(expected), False)


def test_record_ignores_unknown_fields_and_rejects_invalid_names() -> None:
    """Its names appear in messages."""
    assert KNOWN_CANDIDATES_SCHEMA.decode({"elections": KNOWN, "later": 1}) == KNOWN
    with pytest.raises(ValueError, match="matching regex"):
        KNOWN_CANDIDATES_SCHEMA.decode({"elections": {"default": {"a; reboot": 1}}})
