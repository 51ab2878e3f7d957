"""The shared record of the mutes: damage, implausible times, concurrent changes and its size."""

import json
from itertools import permutations

import pytest

from leader.alerts.mute_policy import MAX_ENTRIES, MUTE_KEY, MuteEntry, merge_mutes
from leader.alerts.mute_records import MAX_USER_CHARS, MUTE_SCHEMA
from leader.base.clock import MAX_WALL_MS
from leader.base.durations import DAY_MS, HOUR_MS
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.model.job_status import MAX_REASON_CHARS
from leader.model.mutes import MAX_MUTE_MS, Mute, describe_mutes
from leader.records.model import SharedRecord
from leader.records.table import ReplicatedRecordTable

NOW_MS = 20_000 * DAY_MS
VALID = {
    "job": "",
    "since_ms": NOW_MS,
    "until_ms": NOW_MS + HOUR_MS,
    "reason": "",
    "user": "root",
    "version": 1,
    "cancelled": False,
}


def entry(job: str, for_ms: int = HOUR_MS) -> MuteEntry:
    """Return a mute that begins now."""
    return MuteEntry(Mute(job, NOW_MS, NOW_MS + for_ms), NOW_MS)


def record_of(text: str) -> SharedRecord:
    """Return the record of the mutes with this content."""
    return SharedRecord.create(f"{MUTE_SCHEMA.name}/{MUTE_KEY}", 1, text, pinned=False)


def muted_jobs(*mutes: object, now_ms: int = NOW_MS) -> list[str]:
    """Receive a record with these entries, and return the jobs of the active ones."""
    table = ReplicatedRecordTable(MUTE_SCHEMA)
    table.receive(record_of(json.dumps({"mutes": mutes, "added": "by a later version"})))
    return [each.mute.job for each in table[MUTE_KEY] if each.is_active(now_ms)]


@pytest.mark.parametrize(
    "changes",
    [
        {"until_ms": NOW_MS},
        {"until_ms": NOW_MS + MAX_MUTE_MS + 1},
        {"since_ms": NOW_MS + DAY_MS, "until_ms": NOW_MS + DAY_MS + HOUR_MS},
        {"since_ms": NOW_MS + 365 * DAY_MS, "until_ms": NOW_MS + 366 * DAY_MS},
        {"until_ms": None},
        {"until_ms": float("inf")},
        {"until_ms": 10**30},
        {"job": None},
        {"job": "no name"},
        {"cancelled": None},
        {"version": "1"},
    ],
    ids=str,
)
def test_expired_future_or_damaged_mute_mutes_nothing(changes: dict[str, object]) -> None:
    """The intact mute beside it still applies."""
    assert muted_jobs(VALID | changes, VALID | {"job": "pay"}, {}, 7, None) == ["pay"]


def test_overlong_mute_does_not_apply_during_its_last_days() -> None:
    """Otherwise it would begin unnoticed, weeks after it was stored."""
    assert muted_jobs(VALID | {"until_ms": NOW_MS + 30 * DAY_MS}, now_ms=NOW_MS + 29 * DAY_MS) == []


def test_longest_mute_applies_on_a_node_whose_clock_is_slightly_behind() -> None:
    """Unknown fields are ignored."""
    longest = VALID | {"until_ms": NOW_MS + MAX_MUTE_MS, "added": 1}
    assert muted_jobs(longest, now_ms=NOW_MS - 45_000) == [""]


@pytest.mark.parametrize("text", ["garbage", "[]", "{}", '{"mutes":7}'])
def test_unreadable_record_is_rejected(text: str) -> None:
    """The table stays empty."""
    table = ReplicatedRecordTable(MUTE_SCHEMA)
    with pytest.raises(ValueError, match="invalid record"):
        table.receive(record_of(text))
    assert not table


def test_concurrent_changes_are_all_kept_in_any_order() -> None:
    """The copy of a node that was off does not bring back the ended mute, even if the clock was set back."""
    copies = (entry("a"),), (entry("a"), entry("b")), (entry("a").cancelled(NOW_MS - DAY_MS), entry("c"))
    for order in permutations(copies):
        table = ReplicatedRecordTable(MUTE_SCHEMA)
        for copy in order:
            table.receive(record_of(json.dumps(MUTE_SCHEMA.encode(copy))))
        assert [each.mute.job for each in table[MUTE_KEY] if each.is_active(NOW_MS)] == ["b", "c"]


def test_full_record_drops_the_job_mutes_that_end_first() -> None:
    """The cluster's mute is never dropped."""
    entries = [entry(f"job-{number:03}", HOUR_MS + number) for number in range(MAX_ENTRIES + 5)]
    assert merge_mutes(entries, [entry("", 1)]) == (entry("", 1), *entries[6:])


def test_largest_mutes_fit_into_the_record() -> None:
    """A merge that exceeded the limit could not be stored."""
    texts = "\U0001f527" * MAX_REASON_CHARS, "\U0001f527" * MAX_USER_CHARS
    names = (str(number).rjust(MAX_NAME_LENGTH, "0") for number in range(MAX_ENTRIES))
    entries = tuple(MuteEntry(Mute(name, MAX_WALL_MS, MAX_WALL_MS, *texts), MAX_WALL_MS) for name in names)
    writer, reader = ReplicatedRecordTable(MUTE_SCHEMA), ReplicatedRecordTable(MUTE_SCHEMA)
    writer.put(MUTE_KEY, entries)
    reader.receive(writer.records[MUTE_KEY])
    assert reader[MUTE_KEY] == entries


def test_description_of_mutes_is_one_bounded_line() -> None:
    """The remaining time is rounded."""
    cluster = Mute("", NOW_MS, NOW_MS + 2 * HOUR_MS, "patch day", "root")
    jobs = [entry(job, days * DAY_MS).mute for days, job in enumerate("abcde", 1)]
    assert describe_mutes([], NOW_MS) == ""
    assert describe_mutes([cluster, jobs[0]], NOW_MS + 300) == (
        "all alerts are muted for 2h (root: patch day); the alerts of a are muted for 1d"
    )
    assert describe_mutes(jobs, NOW_MS) == "the alerts of a, b, c and 2 more are muted for up to 5d"
