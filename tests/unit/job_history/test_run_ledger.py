"""The recent job runs that a node shows and counts."""

from collections.abc import Iterable

from leader.base.capacity import MAX_JOBS
from leader.base.clock import now_ns
from leader.claims.run_cache import RunCache
from leader.claims.runs import MAX_STORED_RUNS, RunRecord, RunState
from leader.election.rules.events import NS_PER_MS
from leader.job_history.run_ledger import COUNTED_STATES, MAX_COUNTED_RUNS, RecentJobRunStats

ALIVE = {"a"}


def run(
    nonce: str, state: RunState = RunState.RUNNING, *, age_ms: int = 0, job: str = "j", node: str = "a"
) -> RunRecord:
    """Build a run with default values."""
    return RunRecord(job, nonce, state, node, "default", 7, 0, age_ms, 5, 3)


def ledger_with(*runs: RunRecord, now: int = 0) -> RecentJobRunStats:
    """Build a ledger from runs that a server returns at `now`."""
    ledger = RecentJobRunStats(RunCache())
    add_reply(ledger, runs, now)
    return ledger


def add_reply(ledger: RecentJobRunStats, runs: Iterable[RunRecord], now: int) -> None:
    """Add runs from a server's reply to the ledger."""
    found = list(runs)
    ledger._run_cache.on_reply("1", found, now)
    ledger.count(found, now)


def test_run_on_dead_node_is_shown_as_interrupted() -> None:
    """The node cannot report the run's end. Only a finished run has an exit code."""
    ledger = ledger_with(run("x", node="b"), run("y", RunState.FAILED, age_ms=1, node="b"), now=0)
    (view,) = ledger.views(ALIVE, 0)
    assert [(seen.state, seen.code) for seen in view.runs] == [("interrupted", None), ("failed", 3)]
    assert (view.missed, view.interrupted) == (0, 1)


def test_view_limit_restricts_listed_runs_but_not_counts() -> None:
    """The overview shows each job's last result and its number of problems."""
    ledger = ledger_with(run("m", RunState.MISSED, age_ms=9), run("x", RunState.DONE, age_ms=5), now=0)
    (view,) = ledger.views(ALIVE, 7 * NS_PER_MS, limit=1)
    assert [(seen.state, seen.ms_ago) for seen in view.runs] == [("done", 12)]
    assert (view.missed, view.interrupted) == (1, 0)
    assert ledger.views(ALIVE, 0, "another") == ()


def nonzero_counts(ledger: RecentJobRunStats, job: str = "j") -> dict[str, int]:
    """Return a job's counts by state, without the zeros."""
    return {str(state): count for state, count in ledger.counts[job].items() if count}


def test_run_result_is_counted_once_despite_repeated_replies() -> None:
    """Every server returns every run repeatedly."""
    ledger, now = RecentJobRunStats(RunCache()), now_ns()
    for state in (RunState.RUNNING, RunState.DONE, RunState.DONE, RunState.RUNNING):
        add_reply(ledger, [run("x", state)], now)
    add_reply(ledger, [run("y", RunState.MISSED), run("y", RunState.MISSED)], now)
    assert nonzero_counts(ledger) == {"done": 1, "missed": 1}


def test_old_run_from_lagging_server_is_not_counted_twice() -> None:
    """The server was unreachable for a while and returns older runs than the others. Some end only now."""
    ledger, began = RecentJobRunStats(RunCache()), now_ns()
    for number in range(2 * MAX_STORED_RUNS):
        state = RunState.DONE if number else RunState.RUNNING
        add_reply(ledger, [run(str(number), state)], began + number * NS_PER_MS)
    now = began + 2 * MAX_STORED_RUNS * NS_PER_MS
    for _ in range(3):
        add_reply(ledger, [run("0", RunState.FAILED, age_ms=20), run("1", RunState.DONE, age_ms=19)], now)
    assert nonzero_counts(ledger) == {"done": 2 * MAX_STORED_RUNS - 1, "failed": 1}


def test_runs_that_ended_before_agent_start_are_not_counted() -> None:
    """Otherwise a restart would count them again. A run that was still running then counts when it ends."""
    ledger, now = RecentJobRunStats(RunCache()), now_ns()
    add_reply(ledger, [run("x", RunState.MISSED, age_ms=60_000), run("y", age_ms=60_000)], now)
    assert nonzero_counts(ledger) == {}
    add_reply(ledger, [run("y", RunState.FAILED, age_ms=60_000)], now)
    assert nonzero_counts(ledger) == {"failed": 1}


def test_known_job_starts_with_zero_count_for_each_result() -> None:
    """An increase is only visible in a counter that already existed."""
    ledger = ledger_with(run("x"), now=0)
    assert set(ledger.counts["j"].values()) == {0}
    assert len(ledger.counts["j"]) == len(COUNTED_STATES)


def test_number_of_counted_jobs_is_bounded() -> None:
    """A job name that changes at every call does not fill the memory."""
    ledger, now = RecentJobRunStats(RunCache()), now_ns()
    for number in range(MAX_JOBS + 5):
        add_reply(ledger, [run(str(number), RunState.DONE, job=f"j{number}")], now)
    assert len(ledger.counts) == MAX_JOBS


def test_call_that_lost_its_tick_to_another_run_is_not_shown() -> None:
    """It appears neither in the list nor in the counts, whatever state was reported for it before."""
    ledger = ledger_with(run("x", RunState.DONE), run("late"), run("late", RunState.INTERRUPTED), now=0)
    add_reply(ledger, [run("late", RunState.TAKEN), run("late", RunState.INTERRUPTED)], 0)
    add_reply(ledger, [run("alone", RunState.TAKEN, job="other")], 0)
    (view,) = ledger.views(ALIVE, 0)
    assert [seen.state for seen in view.runs] == ["done"]
    assert (view.missed, view.interrupted) == (0, 0)


def test_number_of_remembered_runs_is_bounded() -> None:
    """The least recently seen run is forgotten first, so one that servers still return is counted once."""
    ledger, now = RecentJobRunStats(RunCache()), now_ns()
    for number in range(MAX_COUNTED_RUNS + 5):
        ledger.count([run(str(number), RunState.DONE), run("stored", RunState.FAILED)], now)
    assert len(ledger._counted_ranks) == MAX_COUNTED_RUNS
    assert nonzero_counts(ledger) == {"done": MAX_COUNTED_RUNS + 5, "failed": 1}
