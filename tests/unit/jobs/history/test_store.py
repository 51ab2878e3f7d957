"""The store of job histories: its listings, and the containment of faults to one job or record."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.steps import run_at_once
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.history.maintenance import JobHistoryMaintainer, JobRunLivenessEvidence
from leader.jobs.history.recent_runs import RecentRunDisplay
from leader.jobs.history.records import HISTORY_SCHEMA
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.runs import SKIPPED, RunRecord, RunState
from leader.records.table import ReplicatedRecordTable
from tests.support.fake_job_history import history_in_memory

BROKEN, HEALTHY = ("broken", "default"), ("healthy", "default")


def history(job: str, state: str = "done", nonce: str = "n") -> JobHistory:
    """Build a history of one run."""
    return JobHistory((job, "default"), (JobHistoryEntry(nonce, state, "a", 1, 5, 5),))


def run(job: str, state: RunState = RunState.DONE, nonce: str = "n") -> RunRecord:
    """Build a run that was called just now."""
    return RunRecord(job, nonce, state, "a", "default", 1, clock.wall_ms())


def fail(*_arguments: object) -> None:
    """Stand for a bug."""
    raise RuntimeError("planted fault")


@pytest.fixture
def broken_merge(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make every change to the history of the job `broken` raise."""
    merge = JobHistory.merge
    monkeypatch.setattr(JobHistory, "merge", lambda a, b: fail() if a.key == BROKEN else merge(a, b))


async def test_store_lists_histories_before_and_after_writing() -> None:
    """Running and failed jobs are protected from eviction."""
    store = history_in_memory()
    for state in (RunState.DONE, RunState.RUNNING, RunState.FAILED):
        store.record(run(state.value, state), gap_ms=0)
    unwritten = dict(store.histories())
    assert {job for (job, _), value in unwritten.items() if not value.is_idle} == {"running", "failed"}
    store.write_due()
    assert store.histories() == unwritten
    assert len(store.jobs()) == 3
    assert store.protected_count() == 2


async def test_store_lists_neither_evicted_jobs_nor_records_under_wrong_key() -> None:
    """A server that invents records therefore cannot make the list grow."""
    store = history_in_memory()
    for number in range(MAX_JOBS + 5):
        store.update(history(f"job-{number}"))
    store.write_due()
    assert len(store.jobs()) == MAX_JOBS
    store._table.put("other:default", history("invented", "running"))
    assert {f"{job}:{election}" for job, election in store.jobs()} == store._table.keys() - {"other:default"}
    assert not store.running()


@pytest.mark.usefixtures("broken_merge")
async def test_fault_in_one_history_does_not_stop_recording_of_others(caplog) -> None:
    """No recording method raises, and the fault is logged once with its traceback."""
    store = history_in_memory()
    for job in ("broken", "healthy"):
        store.observe([run(job, nonce="observed")])
        store.record(run(job, RunState.RUNNING), gap_ms=0)
        store.interrupt((job, "default"), "n", 1)
        for leads in (True, False):
            store.record_skip(JobClaimRequest(job, "skip", "a", "default", 0, 1, 0), SKIPPED, leads=leads)
    store.write_due(everything=True)
    states = {entry.state for entry in store._table["healthy:default"].runs}
    assert states == {"done", "interrupted", "skipped"}
    assert store.histories().keys() == {HEALTHY}
    assert [record.exc_info[0] for record in caplog.records] == [RuntimeError]


@pytest.mark.usefixtures("broken_merge")
async def test_veto_keeps_failing_while_a_start_cannot_be_merged() -> None:
    """Forgetting the start would let the same tick run again."""
    store = history_in_memory()
    store.record(run("broken"), gap_ms=45_000)
    store.write_due()
    request = JobClaimRequest("broken", "second", "a", "default", clock.wall_ms(), 45_000, 0)
    for _ in range(2):
        with pytest.raises(RuntimeError):
            store.start_within_gap(request, clock.now_ns())


async def test_history_that_cannot_be_written_stays_in_memory() -> None:
    """Its key is too long for a record. The job after it is still written."""
    store, job = history_in_memory(), "x" * 300
    store.record(run(job), gap_ms=45_000)
    store.record(run("healthy"), gap_ms=45_000)
    store.write_due()
    assert list(store._table) == ["healthy:default"]
    assert store.find_run((job, "default"), "n") is not None


async def test_run_is_recorded_and_written_when_crontab_lookup_fails() -> None:
    """The inventory is not part of the core, so vetoes must not depend on it."""
    store = history_in_memory()
    store.crontabs.is_in_crontab = fail
    store.record(run("healthy"), gap_ms=45_000)
    store.write_due()
    assert store._table["healthy:default"].last_start.gap_ms == 45_000


@pytest.mark.usefixtures("broken_merge")
async def test_fault_in_one_history_does_not_stop_upkeep_or_display_of_others() -> None:
    """The healthy job's connected run is marked as running again, and is listed."""
    store = history_in_memory()
    runs = [run(job, RunState.INTERRUPTED) for job in ("broken", "healthy")]
    for record in runs:
        store.record(record, gap_ms=0)
    liveness = JobRunLivenessEvidence({"n"}, {"a"}, {"a"})
    JobHistoryMaintainer(store, "a", lambda _: True).maintain(runs, lambda: liveness)
    assert store.get(HEALTHY).running
    assert [
        view.job
        for view in run_at_once(
            RecentRunDisplay(store, SimpleNamespace(alive=lambda: frozenset("a"))).views()
        )
    ] == ["healthy"]


def test_any_decoder_exception_rejects_only_that_record() -> None:
    """The record store handles ValueError alone."""
    writer = ReplicatedRecordTable(HISTORY_SCHEMA)
    writer.put("job", history("job"))
    with pytest.raises(ValueError, match="invalid record"):
        ReplicatedRecordTable(replace(HISTORY_SCHEMA, decode=fail)).receive(writer.records["job"])


def test_newest_record_wins_when_merge_pinning_and_a_listener_fail() -> None:
    """The remaining listeners are still notified."""
    writer = ReplicatedRecordTable(HISTORY_SCHEMA)
    reader = ReplicatedRecordTable(replace(HISTORY_SCHEMA, merge=fail, is_pinned=fail))
    changes = []
    reader.listeners += [fail, changes.append]
    for nonce in ("old", "new"):
        writer.put("job", history("job", nonce=nonce))
        reader.receive(writer.records["job"])
    assert reader["job"] == history("job", nonce="new")
    assert changes == ["job", "job"]
    reader.put("own", history("own"))
    assert reader.records["own"].is_pinned
