"""`leader jobs --json` shows the same runs as the table, because both come from the job history."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MINUTE_MS
from leader.base.steps import run_at_once
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.history.recent_runs import RecentRunDisplay
from leader.jobs.history.status_builder import job_status
from leader.jobs.history.store import JobHistoryStore
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.job_history import JOB_EXPIRY_MS
from leader.model.runs import SKIPPED, RunRecord, RunState
from leader.model.stop_causes import CANCELLED_WAIT_CODE
from tests.support.fake_job_history import history_in_memory

KEY, ALIVE = ("pay", "default"), frozenset("a")


def run(nonce: str, state: RunState, minutes_ago: float, node: str = "a") -> RunRecord:
    """Build a run of the job."""
    tick_ms = clock.wall_ms() - int(minutes_ago * MINUTE_MS)
    return RunRecord("pay", nonce, state, node, "default", 7, tick_ms, duration_ms=5, code=3)


@pytest.fixture
def store() -> JobHistoryStore:
    """Return an empty store."""
    return history_in_memory()


@pytest.fixture
def display(store: JobHistoryStore) -> RecentRunDisplay:
    """Return the source of the JSON."""
    return RecentRunDisplay(store, SimpleNamespace(alive=lambda: ALIVE))


def states(display: RecentRunDisplay, store: JobHistoryStore) -> list[str]:
    """Return the states in the JSON, after checking that the table has the same."""
    (view,) = run_at_once(display.views())
    shown = [run.state for run in view.runs]
    assert shown == list(job_status(store.get(KEY), ALIVE, with_runs=False).recent)
    return shown


async def test_uncalled_run_is_shown_as_missed_after_an_earlier_success(
    store: JobHistoryStore, display: RecentRunDisplay
) -> None:
    """The Redis servers have only the success."""
    store.observe([run("x", RunState.DONE, 5)])
    store.record_missed(KEY, clock.wall_ms() - 2 * MINUTE_MS, "a")
    assert states(display, store) == ["missed", "done"]
    assert [(view.missed, view.in_trouble) for view in run_at_once(display.views())] == [(1, True)]


def test_miss_is_not_shown_beside_a_start_of_the_same_run(
    store: JobHistoryStore, display: RecentRunDisplay
) -> None:
    """One Redis server may keep the miss, and return it at every refresh."""
    miss = run("m", RunState.MISSED, 1, "b")
    for seen in (miss, run("x", RunState.DONE, 0.9), miss):
        store.observe([seen])
    assert states(display, store) == ["done"]
    assert [(view.missed, view.in_trouble) for view in run_at_once(display.views())] == [(0, False)]


def test_run_on_dead_node_is_shown_as_interrupted(store: JobHistoryStore, display: RecentRunDisplay) -> None:
    """The node cannot report the run's end. Only a finished run has an exit code."""
    store.observe([run("x", RunState.RUNNING, 1, "b"), run("y", RunState.FAILED, 2, "b")])
    assert states(display, store) == ["interrupted", "failed"]
    (view,) = run_at_once(display.views())
    assert ([seen.code for seen in view.runs], view.interrupted) == ([None, 3], 1)


def test_limit_restricts_listed_runs_but_not_counts(
    store: JobHistoryStore, display: RecentRunDisplay
) -> None:
    """The overview shows each job's last result and its number of problems."""
    store.observe([run("m", RunState.MISSED, 2), run("x", RunState.DONE, 1)])
    (view,) = run_at_once(display.views(limit=1))
    assert [(seen.state, seen.ms_ago // MINUTE_MS) for seen in view.runs] == [("done", 1)]
    assert view.missed == 1
    assert run_at_once(display.views("another")) == []


def test_claim_that_lost_to_another_run_is_not_shown(
    store: JobHistoryStore, display: RecentRunDisplay
) -> None:
    """Its earlier and later reports do not matter."""
    store.observe([run("x", RunState.DONE, 1)])
    for state in (RunState.RUNNING, RunState.INTERRUPTED, RunState.TAKEN, RunState.INTERRUPTED):
        store.observe([run("late", state, 1)])
    store.observe([replace(run("alone", RunState.TAKEN, 1), job="other")])
    assert states(display, store) == ["done"]


async def test_skipped_and_manual_runs_are_omitted(store: JobHistoryStore, display: RecentRunDisplay) -> None:
    """The released format has only scheduled runs."""
    store.observe([run("x", RunState.FAILED, 2)])
    store.record(run(f"{MANUAL_NONCE_PREFIX}y", RunState.DONE, 1), gap_ms=0)
    request = JobClaimRequest("pay", "z", "a", "default", clock.wall_ms(), 45_000, 0)
    store.record_skip(request, SKIPPED, leads=True)
    assert len(store.get(KEY).runs) == 3
    assert [
        ([seen.state for seen in view.runs], view.in_trouble) for view in run_at_once(display.views())
    ] == [(["failed"], True)]


def test_old_job_is_listed_only_while_it_is_in_a_crontab(
    store: JobHistoryStore, display: RecentRunDisplay
) -> None:
    """A yearly job keeps its last result."""
    store.observe([run("x", RunState.DONE, JOB_EXPIRY_MS / MINUTE_MS + 1)])
    assert run_at_once(display.views()) == []
    store.crontabs.is_in_crontab = lambda _key: True
    assert states(display, store) == ["done"]


@pytest.mark.parametrize(
    ("earlier", "latest", "code", "in_trouble"),
    [
        (RunState.FAILED, RunState.RUNNING, 0, True),
        (RunState.DONE, RunState.STOPPED, CANCELLED_WAIT_CODE, False),
    ],
)
def test_running_or_cancelled_run_does_not_change_whether_a_job_is_in_trouble(
    store: JobHistoryStore,
    display: RecentRunDisplay,
    earlier: RunState,
    latest: RunState,
    code: int,
    *,
    in_trouble: bool,
) -> None:
    """Neither has a result."""
    store.observe([run("x", earlier, 2), replace(run("y", latest, 1), code=code)])
    assert [view.in_trouble for view in run_at_once(display.views())] == [in_trouble]
