"""Which missed run may start late, and what cancels it."""

from dataclasses import replace

import pytest

from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.jobs.catch_up.selection import (
    deadline_ms,
    is_near_clock_change,
    line_to_start,
    missed_tick_ms,
    refusal_reason,
    unrecorded_tick_ms,
)
from leader.jobs.history.status_builder import job_status
from leader.model.gap import DEFAULT_GAP_MS, MANUAL_NONCE_PREFIX, late_delay_ms, late_nonce_prefix
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_history import JobHistoryEntry
from leader.model.runs import RunRecord, RunState
from leader.model.schedule import Schedule, TimeZone
from tests.unit.jobs.catch_up.daily_job import DAILY, TICK_MS, entry, history_of

AT_TWO = GuardedCrontabLine("backup", schedule=Schedule("0 2 * * *", 1, 1 << 2))


@pytest.mark.parametrize(
    ("runs", "expected"),
    [
        ([entry("missed", 0)], TICK_MS),
        ([entry("missed", 1500), entry("missed", -DAY_MS)], TICK_MS),
        ([entry("missed", 10 * MINUTE_MS)], None),
        ([entry("missed", 0), entry("done", HOUR_MS)], None),
        ([entry("interrupted", 0)], None),
        ([entry("failed", 0)], None),
        ([], None),
    ],
)
def test_only_a_latest_miss_at_a_scheduled_time_is_selected(runs: list, expected: int | None) -> None:
    """A miss of a call at another time belongs to no run of this line."""
    assert missed_tick_ms(history_of(*runs), [DAILY]) == expected


@pytest.mark.parametrize(
    ("delay_ms", "may_start"),
    [(-HOUR_MS, False), (59_999, False), (MINUTE_MS, True), (6 * HOUR_MS, True), (6 * HOUR_MS + 1, False)],
)
def test_line_starts_only_between_one_minute_and_its_max_delay(delay_ms: int, *, may_start: bool) -> None:
    """Within the first minute, the scheduled call may still arrive."""
    assert (line_to_start([DAILY], TICK_MS, TICK_MS + delay_ms) == DAILY) == may_start


def test_later_scheduled_time_of_any_line_of_the_job_cancels_the_run() -> None:
    """The later run need not be recorded yet."""
    assert line_to_start([AT_TWO, DAILY], TICK_MS, TICK_MS + 2 * HOUR_MS - 1) == DAILY
    assert line_to_start([AT_TWO, DAILY], TICK_MS, TICK_MS + 2 * HOUR_MS) is None


def test_run_of_a_line_without_the_setting_is_not_started_through_another_line() -> None:
    """Only the line that was due counts."""
    assert line_to_start([DAILY, AT_TWO], TICK_MS + 2 * HOUR_MS, TICK_MS + 3 * HOUR_MS) is None


@pytest.mark.parametrize(
    ("lines", "delay_ms", "reason"),
    [
        (
            [replace(DAILY, catch_up_ms=0), replace(AT_TWO, catch_up_ms=DAY_MS)],
            HOUR_MS,
            "has no LEADER_CATCH_UP",
        ),
        ([replace(DAILY, catch_up_ms=0), DAILY], 6 * HOUR_MS + 1, "its max delay of 6h has passed"),
        ([DAILY, AT_TWO], 2 * HOUR_MS, "the job has been due again since"),
        ([DAILY, AT_TWO], 6 * HOUR_MS, "the job has been due again since"),
        ([DAILY, AT_TWO], 2 * HOUR_MS - 1, "is not wholly under one guard, on a fixed schedule"),
    ],
)
def test_refusal_is_explained_by_the_due_line_with_the_longest_max_delay(lines, delay_ms, reason) -> None:
    """That line had the best chance to start the run."""
    assert refusal_reason(lines, TICK_MS, TICK_MS + delay_ms).endswith(reason)


@pytest.mark.parametrize(("lines", "hours"), [([DAILY], 6), ([DAILY, AT_TWO], 2)])
def test_run_expires_at_its_max_delay_or_the_next_run_of_the_job(lines, hours) -> None:
    """The next run may come from another line."""
    assert deadline_ms(DAILY, lines, TICK_MS) == TICK_MS + hours * HOUR_MS


@pytest.mark.parametrize(
    ("runs", "before_ms", "delay_ms", "expected"),
    [
        ([entry("done", -DAY_MS)], 1, HOUR_MS, TICK_MS),
        ([entry("done", -DAY_MS), entry("done", -1000)], 1, HOUR_MS, None),
        ([], 0, HOUR_MS, None),
        ([], 1, 6 * HOUR_MS, None),
    ],
    ids=["unrecorded", "called early", "same time", "expired"],
)
def test_unrecorded_run_is_found_only_after_the_whole_history(runs, before_ms, delay_ms, expected) -> None:
    """It must also precede the run that would wait for it, and be within its max delay."""
    assert unrecorded_tick_ms(history_of(*runs), DAILY, TICK_MS + before_ms, TICK_MS + delay_ms) == expected


@pytest.mark.parametrize(
    ("run", "cancels"),
    [
        (entry("done", -DEFAULT_GAP_MS), False),
        (entry("done", 1 - DEFAULT_GAP_MS), True),
        (entry("interrupted", DAY_MS), True),
        (entry("done", -1000, f"{MANUAL_NONCE_PREFIX}1"), False),
        (entry("failed", HOUR_MS, f"{MANUAL_NONCE_PREFIX}1"), True),
        (entry("missed", 0), False),
    ],
)
def test_any_start_after_the_gap_before_the_tick_cancels_the_run(
    run: JobHistoryEntry, *, cancels: bool
) -> None:
    """A manual run counts only if it came after the scheduled time."""
    assert history_of(run).cancels_late_run(TICK_MS, DEFAULT_GAP_MS) == cancels


def test_clock_step_and_offset_change_delay_a_run_for_three_hours() -> None:
    """Cron makes up for runs within that time."""
    assert is_near_clock_change(DAILY, [None, TICK_MS], TICK_MS + 3 * HOUR_MS - 1)
    assert not is_near_clock_change(DAILY, [None, TICK_MS], TICK_MS + 3 * HOUR_MS)
    summer = replace(DAILY, zone=TimeZone("x", 0, ((TICK_MS + HOUR_MS, HOUR_MS),)))
    assert is_near_clock_change(summer, [], TICK_MS + 2 * HOUR_MS)


def test_late_run_replaces_its_miss_and_is_dated_by_its_real_start() -> None:
    """A clear while it runs must not hide its failure."""
    nonce = f"{late_nonce_prefix(2 * HOUR_MS)}abc"
    record = RunRecord("backup", nonce, RunState.FAILED, "a", "default", 1, TICK_MS, duration_ms=MINUTE_MS)
    history = replace(history_of(entry("missed", 0)), cleared_ms=TICK_MS + 2 * HOUR_MS + 1000)
    status = job_status(history.with_runs([JobHistoryEntry.from_record(record)]), None, with_runs=True)
    assert [(run.id, run.started_ms) for run in status.runs] == [(nonce, TICK_MS + 2 * HOUR_MS)]
    assert status.failure.id == nonce


@pytest.mark.parametrize("nonce", ["abc", "leader.late-", "leader.late-x-1", f"leader.late-{'9' * 30}-1"])
def test_malformed_late_id_counts_as_an_ordinary_run(nonce: str) -> None:
    """IDs come from untrusted records, and a huge delay would overflow a date."""
    assert late_delay_ms(nonce) == 0
