"""The stored formats of the job tables: what their decoders ignore, clean and reject."""

import json
from itertools import permutations

import pytest

from leader.jobs.history.disable_carry_over import DISABLED_LINE_SCHEMA
from leader.jobs.history.durations import COMMAND_DURATION_SCHEMA
from leader.jobs.history.records import (
    DISABLE_ALL_SCHEMA,
    DISABLE_SCHEMA,
    HISTORY_SCHEMA,
    OUTPUT_DELETION_SCHEMA,
    OUTPUT_SCHEMA,
    decode_run,
    split_record_key,
)
from leader.jobs.history.run_control import RUN_DETAILS_SCHEMA
from leader.jobs.history.tickets import TICKET_SCHEMA
from leader.model.facts import MAX_FACTS_CHARS
from leader.model.gap import DEFAULT_GAP_MS, MAX_GAP_MS
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.runs import RunState

RUN = ["id", "failed", "web1", 1, 2, 3, 4, 5, 6, True, 7]
ENTRY = JobHistoryEntry("id", RunState.FAILED, "web1", 1, 2, 3, 4, 5, 6, in_crontab=True, streak=7)
DISABLE = [1, 2, "why", "root", "web1"]
DETAILS = ["id", 2, True, "time-limit", 3, True]
TICKET = {"nonce": "id", "stage": "queued", "blocker": "dump", "lock": "backup:default"}
NEW = {"added": "later"}


def changed(row: list, index: int, value: object) -> list:
    """Return a copy of the row with one item replaced."""
    return [*row[:index], value, *row[index + 1 :]]


@pytest.mark.parametrize(
    ("schema", "stored", "newer"),
    [
        (HISTORY_SCHEMA, ["a", "b", [RUN], 1, 2, 3, 4], ["a", "b", [[*RUN, {}, NEW]], 1, 2, 3, 4, {}, NEW]),
        (DISABLE_SCHEMA, DISABLE, [*DISABLE, {}, NEW]),
        (DISABLE_ALL_SCHEMA, [DISABLE, False], [[*DISABLE, {}, NEW], False, NEW]),
        (DISABLED_LINE_SCHEMA, [1, "abc", "def"], [1, "abc", "def", NEW]),
        (OUTPUT_SCHEMA, [RUN, "root", True, "YWJj"], [[*RUN, {}, NEW], "root", True, "YWJj", NEW]),
        (OUTPUT_DELETION_SCHEMA, [1, ["id"]], [1, ["id"], NEW]),
        (RUN_DETAILS_SCHEMA, [DETAILS], [[*DETAILS, NEW]]),
        (TICKET_SCHEMA, [TICKET], [NEW | TICKET]),
    ],
    ids=lambda value: getattr(value, "name", ""),
)
def test_further_items_and_names_are_ignored(schema, stored, newer) -> None:
    """A reader would delete a record that it rejects."""
    assert json.dumps(schema.encode(schema.decode(newer))) == json.dumps(stored)


def test_history_items_become_the_fields_in_their_order() -> None:
    """The state is the enum's member, which some rules compare by identity."""
    history = HISTORY_SCHEMA.decode(["a", "b", [RUN], 1, 2, 3, 4])
    assert history == JobHistory(("a", "b"), (ENTRY,), 1, 2, 3, 4)
    assert history.runs[0].state is RunState.FAILED


@pytest.mark.parametrize(
    ("index", "valid", "invalid"),
    [
        (0, "a", "a b"),
        (1, "skipped", "exploded"),
        (2, "a", "\x1b[2J"),
        (3, 0, -1),
        (4, 10**14, 10**15),
        (5, 2**63 - 1, 2**63),
        (6, 0, True),
        (7, 255, 256),
        (7, 0, -1),
        (8, -1, -2),
        (8, MAX_GAP_MS, MAX_GAP_MS + 1),
        (10, 0, "1"),
    ],
)
def test_run_is_rejected_if_an_item_is_out_of_range(index: int, valid: object, invalid: object) -> None:
    """Its names reach terminals, and its numbers are used as times."""
    assert decode_run(changed(RUN, index, valid))[index] == valid
    with pytest.raises((ValueError, KeyError)):
        decode_run(changed(RUN, index, invalid))


@pytest.mark.parametrize(
    ("schema", "stored"),
    [
        (HISTORY_SCHEMA, ["a", "b", [RUN[:-1]], 1, 2, 3, 4]),
        (HISTORY_SCHEMA, ["a", "b", [RUN] * 131, 1, 2, 3, 4]),
        (HISTORY_SCHEMA, ["a:", "b", [], 1, 2, 3, 4]),
        (HISTORY_SCHEMA, ["a", "b", [], 1, 2, 3, -1]),
        (OUTPUT_SCHEMA, [RUN, "root", True, "not base64"]),
        (COMMAND_DURATION_SCHEMA, -1),
        (RUN_DETAILS_SCHEMA, [changed(DETAILS, 1, 10_000)]),
        (RUN_DETAILS_SCHEMA, [changed(DETAILS, 3, "x" * 25)]),
        (RUN_DETAILS_SCHEMA, [changed(DETAILS, 4, -1)]),
        (RUN_DETAILS_SCHEMA, [changed(DETAILS, 4, 2**53 + 1)]),
        (TICKET_SCHEMA, [{"lock": "a:b:c"}]),
    ],
    ids=lambda value: getattr(value, "name", ""),
)
def test_incomplete_or_oversized_value_is_rejected(schema, stored) -> None:
    """The limits ensure that a record still fits when it is written again."""
    with pytest.raises((ValueError, LookupError)):
        schema.decode(stored)


def test_control_characters_are_replaced_instead_of_losing_the_record() -> None:
    """A disable must still end on time, and an output must still be readable."""
    disable = DISABLE_SCHEMA.decode([1, 2, "a\x1b\udc80", "b\n", "web1"])
    assert (disable.until_ms, disable.reason, disable.user) == (2, "a??", "b?")
    assert OUTPUT_SCHEMA.decode([RUN, "b\n", False, ""]).user == "b?"


def test_record_key_splits_into_job_and_election() -> None:
    """Neither name can contain a colon."""
    assert split_record_key("backup:default") == ("backup", "default")


@pytest.mark.parametrize(
    ("schema", "stored"),
    [
        (HISTORY_SCHEMA, ["a", "b", [[*RUN, NEW]], 1, 2, 3, 4, {"other": 7}]),
        (DISABLE_SCHEMA, [*DISABLE, NEW]),
        (DISABLE_ALL_SCHEMA, [[*DISABLE, NEW], False]),
    ],
    ids=lambda value: getattr(value, "name", ""),
)
def test_unknown_facts_survive_a_rewrite(schema, stored) -> None:
    """A newer release has written them."""
    assert json.dumps(schema.encode(schema.decode(stored))) == json.dumps(stored)


@pytest.mark.parametrize("facts", [None, 7, ["a"], {"a": [1]}, {"a": None}, {"a": "x" * 999}])
def test_invalid_facts_cost_no_record(facts) -> None:
    """A reader would delete a record that it rejects."""
    history = HISTORY_SCHEMA.decode(["a", "b", [[*RUN, facts]], 1, 2, 3, 4, facts])
    assert history == HISTORY_SCHEMA.decode(["a", "b", [RUN], 1, 2, 3, 4])
    assert DISABLE_SCHEMA.decode([*DISABLE, facts]) == DISABLE_SCHEMA.decode(DISABLE)


def test_facts_of_two_histories_merge_by_name() -> None:
    """The third copy was rewritten by 0.10, which drops them."""
    copies = [
        HISTORY_SCHEMA.decode(["a", "b", [[*RUN, facts]], 1, 2, 3, 4, facts])
        for facts in ({"x": 1, "y": True}, {"x": 2, "z": "text"}, {})
    ]
    for first, second, third in permutations(copies):
        merged = first.merge(second).merge(third)
        assert merged.facts == merged.runs[0].facts == {"x": 2, "y": True, "z": "text"}


def test_fullest_history_fits_its_record_with_all_facts() -> None:
    """A longer record would not be written."""
    facts = frozendict(a="x" * (MAX_FACTS_CHARS - len('{"a": ""}')))
    states = (RunState.DONE, RunState.FAILED, RunState.RUNNING, "skipped") * 40
    runs = (
        JobHistoryEntry(f"{n:064}", state, "n" * 64, 2**52, *[2 * 10**12 + n] * 3, 255, 10**9, facts=facts)
        for n, state in enumerate(states)
    )
    key = "j" * 64, "e" * 64
    history = JobHistory(key).merge(JobHistory(key, tuple(runs)[::-1], facts=facts))
    assert len(history.runs) >= 30
    assert len(json.dumps(HISTORY_SCHEMA.encode(history))) < HISTORY_SCHEMA.max_chars


def test_eviction_priority_rises_from_success_to_long_gap_to_failure_to_running() -> None:
    """A success with the default gap ranks no higher than a job that never started."""
    kinds = [("done", DEFAULT_GAP_MS), ("done", DEFAULT_GAP_MS + 1), ("failed", 0), ("running", 0)]
    histories = [JobHistory(("a", "b"), (ENTRY._replace(state=state, gap_ms=gap),)) for state, gap in kinds]
    success, long_gap, failure, running = map(HISTORY_SCHEMA.priority, histories)
    assert HISTORY_SCHEMA.priority(JobHistory(("a", "b"))) == success < long_gap < failure < running
