"""A daily job and its history, for the tests of late runs."""

from leader.base.durations import DAY_MS, HOUR_MS
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.schedule import Schedule

TICK_MS = 20_000 * DAY_MS
KEY = "backup", "default"
DAILY = GuardedCrontabLine("backup", schedule=Schedule("0 0 * * *", 1, 1), catch_up_ms=6 * HOUR_MS)


def entry(state: str, after_ms: int, nonce: str = "") -> JobHistoryEntry:
    """Return a run that was called this long after the scheduled time."""
    return JobHistoryEntry(nonce or f"run{after_ms}", state, "a", 1, TICK_MS + after_ms, TICK_MS + after_ms)


def history_of(*runs: JobHistoryEntry) -> JobHistory:
    """Return a history with these runs."""
    return JobHistory(KEY).with_runs(runs)
