"""The summary of a job's daily totals, for `leader jobs NAME` and the web page."""

from collections.abc import Iterable, Sequence

from leader.base.clock import utc_iso
from leader.base.durations import DAY_MS
from leader.display.formatting import short_duration
from leader.display.table import StyledText
from leader.model.job_status import JobDayView, JobTrend
from leader.model.runs import MAX_STORED_RUNS

RECENT_DAYS = 7


def displayed_days(trends: Iterable[JobTrend], election: str) -> Sequence[JobDayView]:
    """Return the days of the election's job; none if they add nothing to the list of its recent runs."""
    days = next((trend.days for trend in trends if trend.election == election), ())
    return days if len(days) > 1 or _run_count(days) > MAX_STORED_RUNS else ()


def trend_lines(days: Sequence[JobDayView], now_ms: int) -> list[StyledText]:
    """Describe the number of runs, and compare the last week's mean duration with that of earlier days.

    since 2026-01-02: 30 runs, 1 failed, 0 missed
    mean duration 12s in the last 7 days (+20% from 10s), max 31s
    """
    if not days:
        return []
    lines = [StyledText(f"since {utc_date(days[0].start_ms)}: {describe_counts(days)}")]
    mean_ms = _mean_ms(days)
    if mean_ms is None:  # all runs have failed or were missed
        return lines
    recent_from_ms = (now_ms // DAY_MS - RECENT_DAYS + 1) * DAY_MS
    recent_ms = _mean_ms([day for day in days if day.start_ms >= recent_from_ms])
    earlier_ms = _mean_ms([day for day in days if day.start_ms < recent_from_ms])
    if recent_ms is not None and earlier_ms:  # a percentage needs both periods, and a base above zero
        change = f"{round(100 * (recent_ms - earlier_ms) / earlier_ms):+}%"
        mean = f"{short_duration(recent_ms)} in the last {RECENT_DAYS} days"
        mean += f" ({change} from {short_duration(earlier_ms)})"
    else:
        mean = short_duration(mean_ms)
    longest = short_duration(max(day.max_ms or 0 for day in days))
    return [*lines, StyledText(f"mean duration {mean}, max {longest}")]


def describe_counts(days: Sequence[JobDayView]) -> str:
    """Return the total number of runs, and how many of them only ended, failed or were missed.

    For example, "30 runs, 0 failed, 2 missed". An "ended" run is one of an `is-leader` line: it is over, but
    its exit code is unknown.
    """
    runs, failed, missed = _run_count(days), sum(day.failed for day in days), sum(day.missed for day in days)
    ended = sum(day.ended for day in days)
    outcomes = [f"{ended:,} ended"] if ended else []
    if failed or not ended:  # "0 failed" would claim that the ended runs have succeeded
        outcomes.append(f"{failed:,} failed")
    return f"{runs:,} {'run' if runs == 1 else 'runs'}, {', '.join(outcomes)}, {missed:,} missed"


def utc_date(wall_ms: int) -> str:
    """Format Unix milliseconds as a date in UTC: `2026-01-31`."""
    return utc_iso(wall_ms).partition("T")[0]


def _run_count(days: Sequence[JobDayView]) -> int:
    return sum(day.done + day.ended + day.failed + day.missed for day in days)


def _mean_ms(days: Sequence[JobDayView]) -> int | None:
    """Return the mean duration of the days' done and ended runs, or None if there are none."""
    count = sum(day.done + day.ended for day in days)
    return sum((day.done + day.ended) * (day.mean_ms or 0) for day in days) // count if count else None
