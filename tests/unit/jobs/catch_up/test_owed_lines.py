"""The record of the lines that every leader has had (rule R12)."""

import json
from dataclasses import replace
from functools import reduce
from random import Random

import pytest

from leader.base.capacity import MAX_LINES
from leader.base.clock import MAX_WALL_MS
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.base.validators import MAX_EXACT_INTEGER
from leader.jobs.catch_up.owed_line_records import OWED_LINES_SCHEMA
from leader.jobs.catch_up.owed_lines import OwedLines, Revision, fingerprint, scanned_lines
from leader.model.inventory import (
    NOT_RELOADED,
    CronGuardCommand,
    CrontabInventory,
    CrontabIssue,
    GuardedCrontabLine,
)
from leader.model.schedule import Schedule, TimeZone
from leader.records.table import ReplicatedRecordTable

TICK_MS = 20_000 * DAY_MS
LINE = GuardedCrontabLine("backup", schedule=Schedule("0 0 * * *", 1, 1), can_start_late=True)
KEY = fingerprint(LINE)
RECORDED = OwedLines().with_scan(1, {KEY}, TICK_MS - DAY_MS)
ATHENS = TimeZone("Europe/Athens", 2 * HOUR_MS, ((1000, 3 * HOUR_MS),))


@pytest.mark.parametrize(("age_ms", "is_owed"), [(MINUTE_MS, True), (MINUTE_MS - 1, False), (-1, False)])
def test_run_is_owed_only_by_a_line_that_is_a_minute_older(age_ms: int, *, is_owed: bool) -> None:
    """The age counts from the leader's observation."""
    assert OwedLines().with_scan(1, {KEY}, TICK_MS - age_ms).owes(LINE, TICK_MS) == is_owed


@pytest.mark.parametrize(
    ("change", "is_same"),
    [
        ({"job": "db-backup"}, False),
        ({"guard": CronGuardCommand.ONCE}, False),
        ({"schedule": Schedule("1 0 * * *", 2, 1)}, False),
        ({"zone": TimeZone("UTC", HOUR_MS)}, False),
        ({"schedule": Schedule("@daily", 1, 1)}, True),
        ({"zone": TimeZone("Etc/UTC")}, True),
        ({"file": "/etc/crontab", "number": 7, "user": "app", "catch_up_ms": DAY_MS}, True),
    ],
)
def test_line_is_identified_by_name_guard_schedule_and_zone(change: dict, *, is_same: bool) -> None:
    """Its spelling and its place do not matter."""
    assert RECORDED.owes(replace(LINE, **change), TICK_MS) == is_same


def test_zones_with_equal_offsets_differ_by_name_but_not_by_the_listed_years() -> None:
    """Cairo and Athens change their clocks on different dates."""
    zones = ATHENS, replace(ATHENS, name="Africa/Cairo"), replace(ATHENS, changes=((2000, 3 * HOUR_MS),))
    athens, cairo, next_year = (fingerprint(replace(LINE, zone=zone)) for zone in zones)
    assert cairo != athens == next_year


def test_failed_scan_has_no_lines_but_an_unreadable_file_leaves_the_others() -> None:
    """A failed scan still lists the lines of the previous one."""
    failed, partial = (CrontabIssue(code) for code in ("scan-failed", "unreadable"))
    assert scanned_lines(CrontabInventory((LINE,), scan_errors=(failed,))) == {}
    assert scanned_lines(CrontabInventory((LINE,), scan_errors=(partial,))) == {"default": {KEY}}


@pytest.mark.parametrize("change", [{"may_claim": False}, {"can_start_late": False}, {"file": "/unloaded"}])
def test_line_that_cannot_safely_start_late_is_not_recorded(change: dict) -> None:
    """A cron that has not reloaded a file may start the job from an earlier line."""
    findings = (CrontabIssue(NOT_RELOADED, "/unloaded"),)
    assert scanned_lines(CrontabInventory((replace(LINE, **change),), findings=findings)) == {}


def test_unchanged_scan_writes_once_per_term() -> None:
    """An idle cluster writes nothing."""
    assert RECORDED.with_scan(1, {KEY}, TICK_MS) is RECORDED
    assert RECORDED.with_scan(2, {KEY}, TICK_MS) == replace(RECORDED, revision=Revision(2))


@pytest.mark.parametrize("seed", range(5))
def test_merge_in_any_order_keeps_every_erasure(seed: int) -> None:
    """Each leader starts from any earlier copy, as after a partition or a loss of data."""
    random = Random(seed)
    for _ in range(100):
        copies, last_absence = [OwedLines()], dict.fromkeys("abc", 0)
        for term in range(1, 8):
            scanned = {key for key in "abc" if random.random() < 0.8}
            copies.append(random.choice(copies).with_scan(term, scanned, term))
            last_absence |= dict.fromkeys(set("abc") - scanned, term)
        first, second = random.sample(copies, 2)
        assert first.merge(second) == second.merge(first)
        assert first.merge(first) == first
        merged = reduce(OwedLines.merge, random.sample(copies, len(copies)))
        assert all(entry.since_ms > last_absence[key] for key, entry in merged.lines.items())


def test_merge_with_an_older_copy_keeps_a_later_addition() -> None:
    """Otherwise every returning node would erase the newest lines."""
    added = RECORDED.with_scan(1, {KEY, "b"}, TICK_MS)
    assert RECORDED.merge(added) == added


def test_clock_step_corrects_only_the_dates_of_that_clock() -> None:
    """After a step back, a line that is dated in the future is added again."""
    own, now_ms = {RECORDED.revision}, TICK_MS - 2 * DAY_MS
    assert not RECORDED.with_clock_step(own, DAY_MS, TICK_MS).merge(RECORDED).owes(LINE, TICK_MS)
    assert RECORDED.with_clock_step(own, -DAY_MS, now_ms).lines == {}
    assert RECORDED.with_clock_step((), DAY_MS, TICK_MS) == RECORDED


def test_step_back_keeps_a_line_from_the_past_or_from_another_clock() -> None:
    """Only a date that this clock has put into the future is known to be wrong."""
    assert RECORDED.with_clock_step({RECORDED.revision}, -DAY_MS, TICK_MS - DAY_MS) == RECORDED
    assert RECORDED.with_clock_step((), -DAY_MS, TICK_MS - 2 * DAY_MS) == RECORDED


def test_merge_keeps_an_erasure_within_the_same_revision() -> None:
    """A follower erases a line without writing a new revision."""
    assert RECORDED.merge(RECORDED.keep_only(lambda *_: False)).lines == {}


def test_record_of_max_lines_is_replicated_unchanged() -> None:
    """A record that is too large could erase nothing."""
    keys = {f"{number:016}" for number in range(MAX_LINES)}
    full = OwedLines(Revision(MAX_EXACT_INTEGER, MAX_EXACT_INTEGER - 1)).with_scan(1, keys, MAX_WALL_MS)
    writer, reader = (ReplicatedRecordTable(OWED_LINES_SCHEMA) for _ in range(2))
    writer.put("default", full)
    reader.receive(writer.records["default"])
    assert reader["default"] == full


def test_decoder_ignores_new_items_and_drops_an_entry_from_a_later_revision() -> None:
    """No erasure could remove such an entry."""
    document = json.loads(json.dumps(OWED_LINES_SCHEMA.encode(RECORDED))) | {"new": 1}
    document["lines"][KEY].append("new")
    document["lines"]["f" * 16] = [[9, 0], 0]
    assert OWED_LINES_SCHEMA.decode(document) == RECORDED
