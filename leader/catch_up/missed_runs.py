"""The rules that select the missed run which may start late. Times are Unix milliseconds."""

from collections.abc import Iterable, Sequence

from leader.claims.gap import DEFAULT_GAP_MS
from leader.claims.runs import RunState
from leader.inventory.model import CLOCK_CHANGE_MARGIN_MS, GuardedCrontabLine
from leader.inventory.schedule import MINUTE_MS
from leader.job_history.history import JobHistory, JobHistoryEntry

MIN_DELAY_MS = MINUTE_MS
"""Until then, the scheduled call may still arrive."""


def latest_miss(history: JobHistory) -> JobHistoryEntry | None:
    """Return the job's latest run if it was missed."""
    latest = max(history.runs, key=lambda run: run.tick_ms, default=None)
    return latest if latest is not None and latest.state == RunState.MISSED else None


def missed_tick_ms(history: JobHistory, lines: Sequence[GuardedCrontabLine]) -> int | None:
    """Return the scheduled time of the job's latest run, if that is recorded as missed."""
    miss = latest_miss(history)
    if miss is None:
        return None
    # A miss has the time of its call, which follows the scheduled time.
    times = (
        due_ms for line in lines for due_ms in line.due_times(miss.tick_ms - DEFAULT_GAP_MS, miss.tick_ms)
    )
    return max(times, default=None)


def line_to_start(
    lines: Sequence[GuardedCrontabLine], tick_ms: int, now_ms: int
) -> GuardedCrontabLine | None:
    """Return the one of a job's lines that may start its run of `tick_ms` now, or None."""
    for line in lines:
        is_in_time = MIN_DELAY_MS <= now_ms - tick_ms <= line.catch_up_ms
        if is_in_time and any(line.due_times(tick_ms - 1, tick_ms)):
            # A later run may be starting right now, or may be missed without being recorded yet.
            is_latest = not any(any(other.due_times(tick_ms, now_ms)) for other in lines)
            return line if is_latest else None
    return None


def is_near_clock_change(line: GuardedCrontabLine, steps_ms: Iterable[int | None], now_ms: int) -> bool:
    """Return whether a cron may make up for runs itself, after a clock step or a change of the UTC offset."""
    is_near_step = any(at is not None and abs(now_ms - at) < CLOCK_CHANGE_MARGIN_MS for at in steps_ms)
    return is_near_step or line.is_near_offset_change(now_ms)
