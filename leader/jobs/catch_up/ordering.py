"""The order of the late runs of one crontab. Times are Unix milliseconds.

A dump and its later upload depend on each other only through their schedules. So a late run waits for the
earlier ones, and gives each the head start that cron would have given it. No queue is stored.

The histories show which earlier run is unfinished, so the order survives a change of leader.
"""

from collections.abc import Iterable
from typing import NamedTuple

from leader.base.durations import MINUTE_MS

FINAL_PERIOD_MS = 5 * MINUTE_MS
"""The time before its deadline in which a run waits for no other, so that the order never costs a run."""


class EarlierRun(NamedTuple):
    """A missed run that can start, or that has been running since `started_ms`."""

    job: str
    tick_ms: int
    started_ms: int | None = None


def blocking_run(
    tick_ms: int, deadline_ms: int, others: Iterable[EarlierRun], now_ms: int
) -> EarlierRun | None:
    """Return one of the `others` for which the run of `tick_ms` must wait: the first that blocks it."""
    if now_ms >= deadline_ms - FINAL_PERIOD_MS:
        return None
    for other in others:
        head_start_ms = tick_ms - other.tick_ms
        if head_start_ms > 0 and (other.started_ms is None or now_ms < other.started_ms + head_start_ms):
            return other
    return None
