"""A full job history: the order of eviction, the warning, and the detection of missed runs."""

from dataclasses import replace
from random import Random

import pytest

from leader.base import clock
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.history import store as store_module
from leader.jobs.history.records import HISTORY_SCHEMA
from leader.jobs.history.store import JobHistoryStore
from leader.model.runs import RunRecord, RunState
from leader.records.table import ReplicatedRecordTable
from tests.support.fake_job_history import history_in_memory

LIMIT, MAX_RUNNING = 10, 3
SCHEMA = replace(HISTORY_SCHEMA, max_records=LIMIT, max_active=MAX_RUNNING)
DAY_MS = 86_400_000


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> JobHistoryStore:
    """Return a store with low limits, in which every job is in a crontab."""
    monkeypatch.setattr(store_module, "HISTORY_SCHEMA", SCHEMA)
    monkeypatch.setattr(store_module, "MAX_JOBS", LIMIT)
    store = history_in_memory()
    store.crontabs.is_in_crontab = lambda _key: True
    return store


def record(store: JobHistoryStore, job: str, state: RunState, gap_ms: int = 0) -> None:
    """Record and write the state of a job's only run."""
    store.record(RunRecord(job, f"run-of-{job}", state, "a", "default", 1, clock.wall_ms()), gap_ms)
    store.write_due()


def run_jobs(store: JobHistoryStore, prefix: str, count: int, result: RunState) -> set[str]:
    """Run jobs one after another, each long enough to be written as running. Return their names."""
    jobs = [f"{prefix}-{number:02}" for number in range(count)]
    for job in jobs:
        record(store, job, RunState.RUNNING)
        record(store, job, result)
    return set(jobs)


def stored_jobs(store: JobHistoryStore) -> set[str]:
    """Return the names of the jobs that have a history."""
    return {job for job, _ in store.jobs()}


@pytest.mark.parametrize("failures", [1, LIMIT])
async def test_successful_jobs_never_evict_failing_jobs(store: JobHistoryStore, failures: int) -> None:
    """They do not while they run, either."""
    failing = run_jobs(store, "failing", failures, RunState.FAILED)
    run_jobs(store, "successful", 2 * LIMIT, RunState.DONE)
    assert stored_jobs(store) >= failing
    assert len(store.jobs()) == LIMIT
    assert not store.running()


async def test_job_with_long_gap_outlasts_other_successful_jobs(store: JobHistoryStore) -> None:
    """Its history may be the only record that prevents a second run."""
    record(store, "daily", RunState.DONE, DAY_MS)
    run_jobs(store, "frequent", 2 * LIMIT, RunState.DONE)
    assert "daily" in stored_jobs(store)


async def test_running_job_vetoes_overlap_in_a_history_full_of_failures(store: JobHistoryStore) -> None:
    """The failures are all newer."""
    record(store, "long", RunState.RUNNING)
    run_jobs(store, "failing", 2 * LIMIT, RunState.FAILED)
    request = JobClaimRequest("long", "second", "a", "default", clock.wall_ms(), 0, 0, overlaps=False)
    assert store.overlapping_run(request, {"a"}) is not None


async def test_number_of_running_jobs_in_the_history_is_bounded(store: JobHistoryStore) -> None:
    """A server that invents running jobs cannot fill the memory."""
    for number in range(3 * LIMIT):
        record(store, f"running-{number}", RunState.RUNNING)
    assert len(store.jobs()) == LIMIT + MAX_RUNNING


async def test_end_of_run_is_replicated_even_if_it_is_evicted_at_once(store: JobHistoryStore) -> None:
    """Another node would otherwise keep the run as running, and later mark it as interrupted."""
    other = ReplicatedRecordTable(SCHEMA)
    store._table._on_change = lambda changed, _is_local: other.receive(changed)
    failing = run_jobs(store, "failing", LIMIT, RunState.FAILED)
    run_jobs(store, "successful", 1, RunState.DONE)
    assert {history.key[0] for history in other.values()} == failing


async def test_agents_keep_the_same_histories_in_any_order_of_delivery(store: JobHistoryStore) -> None:
    """Otherwise one agent would delete from the servers a record that another restores."""
    latest = {}
    store._table._on_change = lambda changed, _is_local: latest.update({changed.path: changed})
    run_jobs(store, "failing", LIMIT // 2, RunState.FAILED)
    record(store, "running", RunState.RUNNING)
    run_jobs(store, "successful", LIMIT, RunState.DONE)
    for seed in range(5):
        other = ReplicatedRecordTable(SCHEMA)
        for changed in Random(seed).sample(list(latest.values()), len(latest)):
            other.receive(changed)
        assert other.records == store._table.records


async def test_evicted_run_is_not_recorded_as_missed(store: JobHistoryStore) -> None:
    """A job whose history reaches back beyond the due time is still checked."""
    due_ms = clock.wall_ms()
    evicted = min(run_jobs(store, "job", LIMIT + 1, RunState.DONE) - stored_jobs(store))
    kept = max(stored_jobs(store))
    store.record_missed((evicted, "default"), due_ms, "a")
    store.record_missed((kept, "default"), due_ms + DAY_MS, "a")
    assert [key[0] for key, history in store.histories().items() if history.failure] == [kept]


@pytest.mark.parametrize(("jobs", "are_scheduled"), [(LIMIT - 1, True), (2 * LIMIT, False)])
async def test_first_run_is_recorded_as_missed_unless_scheduled_jobs_are_evicted(
    store: JobHistoryStore, jobs: int, *, are_scheduled: bool
) -> None:
    """Jobs outside of the crontabs may fill the history without a warning, so they must hide no miss."""
    store.crontabs.is_in_crontab = lambda _key: are_scheduled
    run_jobs(store, "job", jobs, RunState.DONE)
    store.record_missed(("new", "default"), clock.wall_ms(), "a")
    assert store.get(("new", "default")).failure.state == RunState.MISSED


async def test_warning_names_the_limit_and_then_its_consequence(store: JobHistoryStore) -> None:
    """It begins shortly before the limit."""
    assert not store.limit_warning()
    run_jobs(store, "first", LIMIT - 1, RunState.DONE)
    assert f"holds {LIMIT};" in str(store.limit_warning())
    run_jobs(store, "third", 2, RunState.DONE)
    assert f"holds {LIMIT}, so some results are dropped" in str(store.limit_warning())
