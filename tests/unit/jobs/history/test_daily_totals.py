"""The daily totals count each run once, with its latest result."""

import random

import pytest

from leader.base.durations import DAY_MS
from leader.display.job_trend import trend_lines
from leader.jobs.history.daily_totals import MAX_STORED_DAYS, DayTotals, JobDailyTotals
from leader.jobs.history.trend_file import decode_totals, encode_totals
from leader.model.gap import LINE_NONCE_PREFIX, late_nonce_prefix
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import TREND_DAYS, JobDayView
from leader.model.runs import MAX_STORED_RUNS

KEY = "report", "default"
DAY = 20_000
MINUTE_MS = 60_000
NOW_MS = (DAY + 1) * DAY_MS - 1


def run_at(minute: int, state: str = "done", duration_ms: int = 0, day: int = DAY) -> JobHistoryEntry:
    """Return the run that was due at this minute of the day."""
    tick_ms = day * DAY_MS + minute * MINUTE_MS
    return JobHistoryEntry(f"run-{tick_ms}", state, "a", 1, tick_ms, tick_ms, duration_ms, gap_ms=30_000)


class CountedJob:
    """A history and its totals, which pass through their stored form after each change."""

    def __init__(self) -> None:
        self.history = JobHistory(KEY)
        self.totals = JobDailyTotals()

    def add(self, *runs: JobHistoryEntry, now_ms: int = NOW_MS) -> None:
        """Add the runs to the history one by one, and count each version."""
        for run in runs:
            self.history = self.history.with_runs([run])
            self.totals = decode_totals(encode_totals(self.totals.updated(self.history, now_ms)))


@pytest.fixture
def job() -> CountedJob:
    """Return a job without runs."""
    return CountedJob()


def test_totals_include_trimmed_runs_and_durations_of_successes_only(job: CountedJob) -> None:
    """Active and skipped runs, and lost claims, are not counted."""
    states = "failed", "stopped", "interrupted", "missed", "running", "skipped", "disabled", "taken"
    job.add(*(run_at(minute, state, 9000) for minute, state in enumerate(states)))
    job.add(*(run_at(minute, duration_ms=minute) for minute in range(100, 201)))
    assert job.totals.views(NOW_MS) == (JobDayView(DAY * DAY_MS, 101, 3, 1, 150, 200),)
    assert len(job.totals.counted) <= 2 * MAX_STORED_RUNS


def test_outdated_history_is_not_counted_again(job: CountedJob) -> None:
    """A restarted agent may read an old copy before the current one."""
    versions = []
    for minute in range(60):
        job.add(run_at(minute, "done" if minute % 2 else "failed"))
        versions.append(job.history)
    totals = job.totals
    for history in (*versions, JobHistory(KEY), job.history, job.history):
        totals = totals.updated(history, NOW_MS)
    assert totals.days == {DAY: DayTotals(done=30, failed=30)}


@pytest.mark.parametrize("later_failures", [0, 15])
def test_final_result_replaces_interruption(job: CountedJob, later_failures: int) -> None:
    """This also holds after the interrupted run has left the history."""
    job.add(run_at(0, "interrupted"))
    job.add(*(run_at(1 + minute, "failed") for minute in range(later_failures)))
    job.add(run_at(0, "done", 20 * MINUTE_MS))
    assert job.totals.days == {DAY: DayTotals(1, later_failures, 0, 20 * MINUTE_MS, 20 * MINUTE_MS)}


def test_interrupted_run_that_reconnects_is_no_longer_counted(job: CountedJob) -> None:
    """It is counted again when it ends."""
    job.add(run_at(0, "interrupted", 5), run_at(0, "running", 6))
    assert job.totals.days == {}


def test_late_run_replaces_miss_on_the_day_it_was_due(job: CountedJob) -> None:
    """Two nodes report the miss under different IDs, and the late run starts on the next day."""
    job.add(run_at(0, "missed"), run_at(0, "missed")._replace(nonce="other"))
    assert job.totals.days == {DAY: DayTotals(missed=1)}
    late = run_at(0, "done", 7)._replace(nonce=f"{late_nonce_prefix(DAY_MS)}x", order_ms=NOW_MS + 1)
    job.add(late, now_ms=NOW_MS + 10)
    assert job.totals.days == {DAY: DayTotals(1, 0, 0, 7, 7)}


def test_miss_that_is_confirmed_after_many_later_runs_is_counted(job: CountedJob) -> None:
    """It is older than successes that have already left the history."""
    job.add(*map(run_at, range(1, 30)), run_at(0, "missed"))
    assert job.totals.days == {DAY: DayTotals(done=29, missed=1)}


@pytest.mark.parametrize("step_days", [-400, 400])
def test_clock_step_neither_erases_days_nor_stops_counting(job: CountedJob, step_days: int) -> None:
    """The runs under the wrong date are not shown."""
    job.add(*(run_at(0, day=day) for day in range(DAY - TREND_DAYS + 1, DAY)))
    for day in (DAY + step_days, DAY):
        for run in (run_at(minute, day=day) for minute in range(20)):
            order_ms = job.history.next_order_ms(run.tick_ms, run.tick_ms)
            job.add(run._replace(order_ms=order_ms), now_ms=run.tick_ms)
    assert [day.done for day in job.totals.views(NOW_MS)] == [1] * (TREND_DAYS - 1) + [20]


def test_old_days_are_evicted(job: CountedJob) -> None:
    """The stored days are bounded, and only the last 30 are shown."""
    job.add(*(run_at(0, day=day) for day in range(DAY - 99, DAY + 1)))
    assert len(job.totals.days) == MAX_STORED_DAYS
    shown = [day.start_ms // DAY_MS for day in job.totals.views(NOW_MS)]
    assert shown == list(range(DAY - TREND_DAYS + 1, DAY + 1))


@pytest.mark.parametrize("seed", range(5))
def test_repeated_and_reordered_reports_give_exact_totals(job: CountedJob, seed: int) -> None:
    """Each run's provisional and final reports arrive in any order, and old reports are repeated."""
    generator = random.Random(seed)
    results = [run_at(minute, generator.choice(["done", "failed"]), 50) for minute in range(80)]
    for index, result in enumerate(results):
        provisional = result._replace(state=generator.choice(["running", "interrupted"]), duration_ms=0)
        miss = result._replace(nonce=f"due-{index}", state="missed", duration_ms=0)
        job.add(*generator.sample([provisional, miss, result], 3), generator.choice(results[: index + 1]))
    done = sum(run.state == "done" for run in results)
    assert job.totals.days == {DAY: DayTotals(done, len(results) - done, 0, 50 * done, 50)}


def line_run_at(minute: int) -> JobHistoryEntry:
    """Return an ended run of an `is-leader` line."""
    return run_at(minute, duration_ms=2000)._replace(nonce=f"{LINE_NONCE_PREFIX}{minute}")


def test_runs_of_a_line_count_as_ended_and_keep_their_durations(job: CountedJob) -> None:
    """Most have left the history. The summary does not claim that none failed."""
    job.add(*map(line_run_at, range(30)), *(run_at(minute, "missed") for minute in range(30, 45)))
    days = job.totals.views(NOW_MS)
    assert days == (JobDayView(DAY * DAY_MS, 0, 0, 15, 2000, 2000, ended=30),)
    counts, durations = (line.text for line in trend_lines(days, NOW_MS))
    assert counts.endswith("45 runs, 30 ended, 15 missed")
    assert durations == "mean duration 2.0s, max 2.0s"


def test_ended_runs_never_count_as_done_after_a_change_to_leader_once(job: CountedJob) -> None:
    """That also holds after they have left the history."""
    job.add(*map(line_run_at, range(30)))
    for count in range(1, 20):
        job.add(run_at(30 + count))
        (day,) = job.totals.views(NOW_MS)
        assert (day.done, day.ended) == (count, 30)
