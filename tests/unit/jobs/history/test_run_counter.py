"""The counts of run outcomes."""

from leader.base.capacity import MAX_JOBS
from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS
from leader.jobs.history.run_counter import COUNTED_STATES, MAX_COUNTED_RUNS, RunOutcomeCounter
from leader.model.runs import MAX_STORED_RUNS, RunRecord, RunState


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
