"""The counts of run outcomes."""

import asyncio
from dataclasses import replace

import pytest

from leader.base.capacity import MAX_JOBS
from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS
from leader.jobs.history.recent_runs import COUNTED_STATES, FACTS_DELAY_S, MAX_COUNTED_RUNS, RunOutcomeCounter
from leader.model.gap import LINE_NONCE_PREFIX
from leader.model.job_history import JobHistoryEntry
from leader.model.runs import MAX_STORED_RUNS, RunRecord, RunState
from leader.model.stop_causes import CANCELLED_WAIT_CODE


def run(nonce: str, state: RunState = RunState.RUNNING, *, age_ms: int = 0, job: str = "j") -> RunRecord:
    """Build a run with default values."""
    return RunRecord(job, nonce, state, "a", "default", 7, 0, age_ms, 5, 3)


def nonzero_counts(counter: RunOutcomeCounter, job: str = "j") -> dict[str, int]:
    """Return a job's counts by state, without the zeros."""
    return {str(state): count for state, count in counter.counts[job].items() if count}


def test_run_result_is_counted_once_despite_repeated_replies() -> None:
    """Every server returns every run repeatedly."""
    counter, now = RunOutcomeCounter(), now_ns()
    for state in (RunState.RUNNING, RunState.DONE, RunState.DONE, RunState.RUNNING):
        counter.count([run("x", state)], now)
    counter.count([run("y", RunState.MISSED), run("y", RunState.MISSED)], now)
    assert nonzero_counts(counter) == {"done": 1, "missed": 1}


def test_old_run_from_lagging_server_is_not_counted_twice() -> None:
    """The server was unreachable for a while and returns older runs than the others. Some end only now."""
    counter, began = RunOutcomeCounter(), now_ns()
    for number in range(2 * MAX_STORED_RUNS):
        state = RunState.DONE if number else RunState.RUNNING
        counter.count([run(str(number), state)], began + number * MILLISECOND_NS)
    now = began + 2 * MAX_STORED_RUNS * MILLISECOND_NS
    for _ in range(3):
        counter.count([run("0", RunState.FAILED, age_ms=20), run("1", RunState.DONE, age_ms=19)], now)
    assert nonzero_counts(counter) == {"done": 2 * MAX_STORED_RUNS - 1, "failed": 1}


def test_runs_that_ended_before_agent_start_are_not_counted() -> None:
    """Otherwise a restart would count them again. A run that was still running then counts when it ends."""
    counter, now = RunOutcomeCounter(), now_ns()
    counter.count([run("x", RunState.MISSED, age_ms=60_000), run("y", age_ms=60_000)], now)
    assert nonzero_counts(counter) == {}
    counter.count([run("y", RunState.FAILED, age_ms=60_000)], now)
    assert nonzero_counts(counter) == {"failed": 1}


def test_known_job_starts_with_zero_count_for_each_result() -> None:
    """An increase is only visible in a counter that already existed."""
    counter = RunOutcomeCounter()
    counter.count([run("x")], 0)
    assert set(counter.counts["j"].values()) == {0}
    assert len(counter.counts["j"]) == len(COUNTED_STATES)


def test_number_of_counted_jobs_is_bounded() -> None:
    """A job name that changes at every call does not fill the memory."""
    counter, now = RunOutcomeCounter(), now_ns()
    for number in range(MAX_JOBS + 5):
        counter.count([run(str(number), RunState.DONE, job=f"j{number}")], now)
    assert len(counter.counts) == MAX_JOBS


def test_number_of_remembered_runs_is_bounded() -> None:
    """The least recently seen run is forgotten first, so one that servers still return is counted once."""
    counter, now = RunOutcomeCounter(), now_ns()
    for number in range(MAX_COUNTED_RUNS + 5):
        counter.count([run(str(number), RunState.DONE), run("stored", RunState.FAILED)], now)
    assert len(counter._counted_ranks) == MAX_COUNTED_RUNS
    assert nonzero_counts(counter) == {"done": MAX_COUNTED_RUNS + 5, "failed": 1}


def test_cancelled_wait_is_not_counted() -> None:
    """Any other stop is, and so is a failure with the same exit code."""
    counter = RunOutcomeCounter()
    runs = [
        replace(run(state, state), code=CANCELLED_WAIT_CODE) for state in (RunState.STOPPED, RunState.FAILED)
    ]
    counter.count([*runs, run("time-limit", RunState.STOPPED)], now_ns())
    assert nonzero_counts(counter) == {"stopped": 1, "failed": 1}


def test_stale_reply_does_not_make_a_result_count_again() -> None:
    """A lagging server still has the run as running."""
    counter = RunOutcomeCounter()
    counter.count([run("x", state) for state in (RunState.DONE, RunState.RUNNING, RunState.DONE)], now_ns())
    assert nonzero_counts(counter) == {"done": 1}


@pytest.mark.usefixtures("virtual_clock")
async def test_run_of_an_is_leader_line_counts_as_done_only_if_its_history_has_the_code() -> None:
    """That history arrives a little later, or never."""
    history = {}
    counter = RunOutcomeCounter(lambda _key, nonce: history.get(nonce))
    known, unknown = (run(f"{LINE_NONCE_PREFIX}{number}", RunState.DONE) for number in range(2))
    counter.count([known, unknown], now_ns())
    history[known.nonce] = JobHistoryEntry.from_record(replace(known, is_code_known=True))
    await asyncio.sleep(FACTS_DELAY_S + 1)
    assert nonzero_counts(counter) == {"done": 1, "ended": 1}
