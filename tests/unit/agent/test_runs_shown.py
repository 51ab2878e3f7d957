"""What a node remembers of the runs of jobs."""

from collections.abc import Iterable

from leader.agent.run_ledger import COUNTED_STATES, CountedRanks, RecentJobRunStats
from leader.clock import now_ns
from leader.protocol.events import NS_PER_MS
from leader.protocol.run_cache import MAX_CACHED_RUNS, RunCache
from leader.protocol.runs import MAX_JOBS, MAX_STORED_RUNS, RunRecord, RunState

ALIVE = {"a"}


def run(
    nonce: str, state: RunState = RunState.RUNNING, *, age_ms: int = 0, job: str = "j", node: str = "a"
) -> RunRecord:
    """A run in few words."""
    return RunRecord(job, nonce, state, node, "default", 7, 0, age_ms, 5, 3)


def learned(*runs: RunRecord, now: int = 0) -> RecentJobRunStats:
    """A ledger over what an instance shows at that moment."""
    ledger = RecentJobRunStats(RunCache())
    learn(ledger, runs, now)
    return ledger


def learn(ledger: RecentJobRunStats, runs: Iterable[RunRecord], now: int) -> None:
    """Let an instance show more."""
    found = list(runs)
    ledger._run_cache.on_reply("1", found, now)
    ledger.count(found, now)


def test_a_run_on_a_node_that_is_not_alive_is_shown_as_interrupted() -> None:
    """Nobody there can tell its end; and only what has ended has a code."""
    ledger = learned(run("x", node="b"), run("y", RunState.FAILED, age_ms=1, node="b"), now=0)
    (view,) = ledger.views(ALIVE, 0)
    assert [(seen.state, seen.code) for seen in view.runs] == [("interrupted", None), ("failed", 3)]
    assert (view.missed, view.interrupted) == (0, 1)


def test_only_the_last_run_may_be_shown_and_all_are_counted() -> None:
    """The overview says of each job how it went last, and how much went wrong."""
    ledger = learned(run("m", RunState.MISSED, age_ms=9), run("x", RunState.DONE, age_ms=5), now=0)
    (view,) = ledger.views(ALIVE, 7 * NS_PER_MS, limit=1)
    assert [(seen.state, seen.ms_ago) for seen in view.runs] == [("done", 12)]
    assert (view.missed, view.interrupted) == (1, 0)
    assert ledger.views(ALIVE, 0, "another") == ()


def counted(ledger: RecentJobRunStats, job: str = "j") -> dict[str, int]:
    """What was counted, but for what never happened."""
    return {str(state): count for state, count in ledger.counts[job].items() if count}


def test_each_result_is_counted_once_however_often_it_is_shown() -> None:
    """Every instance tells of every run, again and again."""
    ledger, now = RecentJobRunStats(RunCache()), now_ns()
    for state in (RunState.RUNNING, RunState.DONE, RunState.DONE, RunState.RUNNING):
        learn(ledger, [run("x", state)], now)
    learn(ledger, [run("y", RunState.MISSED), run("y", RunState.MISSED)], now)
    assert counted(ledger) == {"done": 1, "missed": 1}


def test_what_one_instance_still_keeps_long_after_is_counted_no_second_time() -> None:
    """It was cut off for a while, and shows older runs than the others do; some of them end only now."""
    ledger, began = RecentJobRunStats(RunCache()), now_ns()
    for number in range(2 * MAX_STORED_RUNS):
        state = RunState.DONE if number else RunState.RUNNING
        learn(ledger, [run(str(number), state)], began + number * NS_PER_MS)
    now = began + 2 * MAX_STORED_RUNS * NS_PER_MS
    for _ in range(3):
        learn(ledger, [run("0", RunState.FAILED, age_ms=20), run("1", RunState.DONE, age_ms=19)], now)
    assert counted(ledger) == {"done": 2 * MAX_STORED_RUNS - 1, "failed": 1}


def test_what_was_over_before_this_node_started_is_not_counted() -> None:
    """A restart would else count the past again; what still ran then, and ends now, is news."""
    ledger, now = RecentJobRunStats(RunCache()), now_ns()
    learn(ledger, [run("x", RunState.MISSED, age_ms=60_000), run("y", age_ms=60_000)], now)
    assert counted(ledger) == {}
    learn(ledger, [run("y", RunState.FAILED, age_ms=60_000)], now)
    assert counted(ledger) == {"failed": 1}


def test_a_known_job_has_a_count_of_nothing_for_each_result() -> None:
    """Only what was 0 before can be seen to grow."""
    ledger = learned(run("x"), now=0)
    assert set(ledger.counts["j"].values()) == {0}
    assert len(ledger.counts["j"]) == len(COUNTED_STATES)


def test_so_many_jobs_are_counted_and_no_more() -> None:
    """A name that is new at each call does not fill the memory."""
    ledger, now = RecentJobRunStats(RunCache()), now_ns()
    for number in range(MAX_JOBS + 5):
        learn(ledger, [run(str(number), RunState.DONE, job=f"j{number}")], now)
    assert len(ledger.counts) == MAX_JOBS


def test_a_call_whose_tick_another_run_has_taken_is_not_shown() -> None:
    """Neither in the list nor in the counts, whatever was told of it before."""
    ledger = learned(run("x", RunState.DONE), run("late"), run("late", RunState.INTERRUPTED), now=0)
    learn(ledger, [run("late", RunState.TAKEN), run("late", RunState.INTERRUPTED)], 0)
    learn(ledger, [run("alone", RunState.TAKEN, job="other")], 0)
    (view,) = ledger.views(ALIVE, 0)
    assert [seen.state for seen in view.runs] == ["done"]
    assert (view.missed, view.interrupted) == (0, 0)


def test_the_ranks_of_all_cached_runs_are_remembered_and_old_ones_dropped():
    """The memory for them is bounded."""
    ranks, total = CountedRanks(), 40_000
    assert all(ranks.update(str(number), number % 4) is None for number in range(total))
    recent = range(total - MAX_JOBS * MAX_CACHED_RUNS, total)
    assert all(
        ranks.update(str(number), 0) == ranks.update(str(number), 3) == number % 4 for number in recent
    )
    assert ranks.update("0", 0) is None
