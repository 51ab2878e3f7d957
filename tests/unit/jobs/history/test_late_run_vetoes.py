"""The effect of `leader job stop` and `clear` on a missed run, and of a late start on later calls."""

from dataclasses import replace

import pytest

from leader.base.durations import DAY_MS, HOUR_MS
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.history.store import JobHistoryStore
from leader.model.gap import DEFAULT_GAP_MS, MAX_CLOCK_LAG_MS, late_nonce_prefix
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import JobDisableRecord
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import history_in_memory

KEY, TICK_MS = ("backup", "default"), 20_000 * DAY_MS
HUNG = JobHistoryEntry("hung", RunState.RUNNING, "a", 1, TICK_MS - DAY_MS, TICK_MS - DAY_MS)
MISS = JobHistoryEntry("miss", RunState.MISSED, "a", 0, TICK_MS + 1500, TICK_MS + 1500)


def history_after(steps: str) -> JobHistory:
    """Apply steps such as `stop@2`, which happens two hours after the missed run was due."""
    history = JobHistory(KEY)
    for step in steps.split():
        action, _, hours = step.partition("@")
        at_ms = TICK_MS + int(hours or 0) * HOUR_MS
        if action == "clear":
            history = history.with_clear(at_ms)
        elif action == "stop":
            stopped = HUNG._replace(state=RunState.STOPPED, duration_ms=at_ms - HUNG.tick_ms)
            history = history.with_requested_stop(stopped)
        else:
            history = history.with_runs([{"hang": HUNG, "miss": MISS}[action]])
    return history


@pytest.mark.parametrize(
    "steps",
    [
        "hang miss stop@2",
        "hang miss stop@2 stop@2",
        "hang stop@2 miss",
        "clear@-48 hang stop@2 miss",
        "hang clear@-1 miss stop@2",
    ],
)
def test_stop_of_an_earlier_run_neither_cancels_nor_hides_the_miss(steps: str) -> None:
    """The result may be reported twice, the miss may be recorded later, and an older clear does not count."""
    history = history_after(steps)
    assert not history.cancels_late_run(TICK_MS, DEFAULT_GAP_MS)
    assert (history.failure, history.failures) == (MISS, (MISS,))


@pytest.mark.parametrize(
    "steps",
    [
        "hang miss clear@1 stop@2",
        "hang miss clear@1 stop@2 stop@2",
        "hang clear@1 stop@2 miss",
        "hang miss clear@2 stop@2",
        "hang miss clear@3 stop@2",
        "hang miss stop@2 clear@2",
        "hang miss stop@2 clear@3",
    ],
)
def test_clear_before_or_after_a_stop_cancels_the_late_run(steps: str) -> None:
    """This holds even within the same millisecond, and after a merge with a copy that has only the stop."""
    history = history_after(steps).merge(history_after("hang miss stop@2"))
    assert history.cancels_late_run(TICK_MS, DEFAULT_GAP_MS)
    assert history.failure is None


def test_stop_clears_a_miss_from_before_the_stopped_run() -> None:
    """It is one of the job's earlier failures."""
    earlier = MISS._replace(tick_ms=TICK_MS - 2 * DAY_MS, order_ms=TICK_MS - 2 * DAY_MS)
    assert history_after("hang stop@2").with_runs([earlier]).failure is None


LATE = RunRecord("backup", f"{late_nonce_prefix(HOUR_MS)}x", RunState.DONE, "a", "default", 1, TICK_MS)
CALL = JobClaimRequest("backup", "call", "a", "default", TICK_MS + 2 * HOUR_MS, DEFAULT_GAP_MS, 0)


@pytest.fixture
async def store() -> JobHistoryStore:
    """Return the store of a daily job that has started an hour late."""
    store = history_in_memory()
    store.crontabs.may_be_due = lambda *_: False
    store.record(LATE, DEFAULT_GAP_MS)
    return store


async def test_late_start_vetoes_only_calls_that_may_come_from_cron(store: JobHistoryStore) -> None:
    """A call without the setting is a script's, unless this node's line lacks the setting too."""
    without_setting = replace(CALL, has_catch_up=False)
    assert store.late_start_of_same_tick(CALL).nonce == LATE.nonce
    assert store.late_start_of_same_tick(without_setting) is None
    store.crontabs.has_line_without_catch_up = lambda _key: True
    assert store.late_start_of_same_tick(without_setting).nonce == LATE.nonce


async def test_start_by_a_script_does_not_end_the_veto_of_crons_call(store: JobHistoryStore) -> None:
    """A stalled cron may still make up for the run."""
    store.record(replace(LATE, nonce="script", tick_ms=TICK_MS + HOUR_MS + 60_000), DEFAULT_GAP_MS)
    assert store.late_start_of_same_tick(CALL).nonce == LATE.nonce


@pytest.mark.parametrize(
    ("after_ms", "is_vetoed"), [(-1, False), (0, True), (4 * HOUR_MS - 1, True), (4 * HOUR_MS, False)]
)
async def test_late_start_vetoes_calls_from_its_due_time_until_three_hours_after_it(
    store: JobHistoryStore, after_ms: int, *, is_vetoed: bool
) -> None:
    """Cron makes up for no longer a stall."""
    assert bool(store.late_start_of_same_tick(replace(CALL, tick_ms=TICK_MS + after_ms))) == is_vetoed


@pytest.mark.parametrize(("early_ms", "is_vetoed"), [(MAX_CLOCK_LAG_MS, False), (MAX_CLOCK_LAG_MS + 1, True)])
async def test_late_start_does_not_veto_the_call_of_the_next_run(
    store: JobHistoryStore, early_ms: int, *, is_vetoed: bool
) -> None:
    """That call may come slightly early."""
    store.crontabs.may_be_due = lambda _key, _after_ms, until_ms: CALL.tick_ms + early_ms <= until_ms
    assert bool(store.late_start_of_same_tick(CALL)) == is_vetoed


async def test_disable_cancels_a_late_run(store: JobHistoryStore) -> None:
    """The history alone would allow the run of the next day."""
    due_ms = TICK_MS + DAY_MS
    assert not store.cancels_late_run(KEY, due_ms, DEFAULT_GAP_MS)
    store.disabled_jobs.put(KEY, JobDisableRecord(TICK_MS, None, "", "root", "a"), TICK_MS)
    assert store.cancels_late_run(KEY, due_ms, DEFAULT_GAP_MS)
