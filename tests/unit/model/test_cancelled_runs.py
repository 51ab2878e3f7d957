"""A manual run that Ctrl-C has ended, or a cancelled wait, in a job's history."""

from dataclasses import replace

import pytest

from leader.alerts.resolution import find_resolution
from leader.jobs.history.records import HISTORY_SCHEMA
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.stop_causes import CANCELLED_WAIT_CODE
from leader.problems.model import AlertResolution, Problem
from tests.simulation.alert_cluster import AlertCluster, CronEntry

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
    """They fill the rest of the history."""
    assert EMPTY.with_runs([failure, *CANCELLED[:9]]).failures == (failure,)


def test_cancelled_run_keeps_a_miss_that_outlasted_a_requested_stop() -> None:
    """The miss was due while the stopped run hung."""
    miss, hung = run_at(2, "missed"), run_at(1, "stopped", 75)._replace(duration_ms=300_000)
    assert EMPTY.with_runs([miss]).with_requested_stop(hung).with_runs(CANCELLED[:1]).failure == miss


@pytest.mark.parametrize("later_state", ["done", "failed"])
def test_cancelled_run_is_trimmed_and_evicted_like_a_stopped_one(later_state: str) -> None:
    """That is how 0.9 does it. With another result, the two would rewrite the record forever."""
    runs = [
        run_at(1, "failed", 1),
        *(run_at(minute, "done") for minute in range(2, 15)),
        run_at(15, later_state),
    ]
    cancelled, stopped = (EMPTY.with_runs([*runs, CANCELLED[-1]._replace(code=code)]) for code in (130, 75))
    assert [run.nonce for run in cancelled.runs] == [run.nonce for run in stopped.runs]
    assert HISTORY_SCHEMA.priority(cancelled) == HISTORY_SCHEMA.priority(stopped)


def test_failure_that_cancelled_runs_have_trimmed_is_no_recovery() -> None:
    """The job has not succeeded."""
    job = EMPTY.with_runs([run_at(1, "missed"), *CANCELLED])
    state = replace(AlertCluster([CronEntry("backup", 1)]).state("a"), jobs={job.key: job})
    assert (
        find_resolution(state, Problem("missed", "", election="default", job="backup", run="1", at_ms=60_000))
        is None
    )


@pytest.mark.parametrize(
    ("other", "resolution"),
    [(run_at(5, "done"), AlertResolution.RECOVERED), (run_at(5, "running"), None), (run_at(1, "done"), None)],
)
def test_interrupted_wait_recovers_with_a_rerun_that_succeeded_before_its_cancellation(
    other: JobHistoryEntry, resolution: AlertResolution | None
) -> None:
    """The wait begins in minute 2. Its silent node returns and cancels it in minute 7."""
    wait = run_at(2, "stopped", CANCELLED_WAIT_CODE)._replace(duration_ms=300_000)
    job = EMPTY.with_runs([wait, other])
    state = replace(AlertCluster([CronEntry("backup", 1)]).state("a"), jobs={job.key: job})
    problem = Problem("interrupted", "", election="default", job="backup", run=wait.nonce, at_ms=180_000)
    assert find_resolution(state, problem) is resolution
