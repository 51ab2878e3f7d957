"""A manual run that Ctrl-C has ended, in a job's history."""

import pytest

from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.job_history import JobHistory, JobHistoryEntry

EMPTY = JobHistory(("backup", "default"))


def run_at(minute: int, state: str, code: int = 0, prefix: str = "") -> JobHistoryEntry:
    """Return a run that starts and ends in this minute."""
    return JobHistoryEntry(f"{prefix}{minute}", state, "a", 1, minute * 60_000, minute * 60_000, code=code)


CANCELLED = [run_at(minute, "stopped", 130, MANUAL_NONCE_PREFIX) for minute in range(10, 30)]


@pytest.mark.parametrize(
    "failure",
    [
        run_at(1, "missed"),
        run_at(1, "stopped", 130),
        run_at(1, "failed", 130, MANUAL_NONCE_PREFIX),
        run_at(1, "stopped", 75, MANUAL_NONCE_PREFIX),
    ],
)
def test_earlier_failure_outlasts_cancelled_runs(failure: JobHistoryEntry) -> None:
    """There are more of them than a history holds."""
    assert EMPTY.with_runs([failure, *CANCELLED]).failures == (failure,)


def test_cancelled_run_keeps_a_miss_that_outlasted_a_requested_stop() -> None:
    """The miss was due while the stopped run hung."""
    miss, hung = run_at(2, "missed"), run_at(1, "stopped", 75)._replace(duration_ms=300_000)
    assert EMPTY.with_runs([miss]).with_requested_stop(hung).with_runs(CANCELLED[:1]).failure == miss
