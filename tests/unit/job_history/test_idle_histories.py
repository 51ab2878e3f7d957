"""The histories of idle jobs are kept only as JSON, which changes no result."""

from dataclasses import replace
from random import Random

import pytest

from leader.alerts.lazy_mapping import LazyMapping
from leader.base import clock
from leader.claims.runs import RunRecord, RunState
from leader.job_history.history import MAX_JOB_HISTORIES, JobHistory, JobHistoryEntry
from leader.job_history.records import HISTORY_SCHEMA
from leader.job_history.store import JobHistoryStore
from leader.records.table import DECODE_CACHE_SIZE, ReplicatedRecordTable


def history(job: str, state: str = "done", code: int = 0) -> JobHistory:
    """Build a history of one run."""
    return JobHistory((job, "default"), (JobHistoryEntry("n", state, "a", 1, 5, 5, code=code),))


def test_only_running_and_failed_jobs_stay_decoded() -> None:
    """This holds for the writer and for a node that receives the records."""
    writer, reader = ReplicatedRecordTable(HISTORY_SCHEMA), ReplicatedRecordTable(HISTORY_SCHEMA)
    histories = {state: history(state, state) for state in ("done", "skipped", "running", "failed")}
    for name, value in histories.items():
        writer.put(name, value)
        reader.receive(writer.records[name])
    for table in (writer, reader):
        assert table.active.keys() == {"running", "failed"}
        assert dict(table) == histories


def test_value_that_would_not_survive_decoding_stays_decoded() -> None:
    """Reading it must not fail later."""
    table = ReplicatedRecordTable(HISTORY_SCHEMA)
    table.put("invalid", history("invalid", code=256))
    assert table["invalid"] == history("invalid", code=256)


@pytest.mark.parametrize("seed", range(5))
def test_lazy_record_table_behaves_like_eager_table(seed: int) -> None:
    """This includes merges and evictions."""
    random, schema = Random(seed), replace(HISTORY_SCHEMA, max_records=2 * DECODE_CACHE_SIZE)
    lazy, eager = ReplicatedRecordTable(schema), ReplicatedRecordTable(replace(schema, is_idle=None))
    for at in range(1, 400):
        job, writer = str(random.randrange(3 * DECODE_CACHE_SIZE)), ReplicatedRecordTable(schema)
        (state,) = random.choices(("done", "running", "failed"), (20, 1, 1))
        writer.put(job, JobHistory((job, "e"), (JobHistoryEntry(f"n{at}", state, "a", 1, at, at),)))
        for table in (lazy, eager):
            table.receive(writer.records[job])
        assert lazy == eager
    assert lazy.active == {job: value for job, value in eager.items() if not value.is_idle}
    assert 0 < len(lazy.active) < len(lazy)


async def test_history_store_lists_active_jobs_before_and_after_writing() -> None:
    """The problem rules read no other job."""
    store = JobHistoryStore()
    for state in (RunState.DONE, RunState.RUNNING, RunState.FAILED):
        store.record(RunRecord(state.value, "n", state, "a", "e", 1, clock.wall_ms()), gap_ms=0)
    active = {("running", "e"), ("failed", "e")}
    assert store.active_jobs() >= active
    store.write_due()
    assert store.active_jobs() == active
    assert store.jobs() == {*active, ("done", "e")}
    assert store.protected_count() == 2
    store.record(RunRecord("done", "m", RunState.FAILED, "a", "e", 1, clock.wall_ms()), gap_ms=0)
    assert ("done", "e") in store.active_jobs()


async def test_history_store_lists_neither_evicted_jobs_nor_records_under_wrong_key() -> None:
    """A server that invents records therefore cannot make the list grow."""
    store = JobHistoryStore()
    for number in range(MAX_JOB_HISTORIES + 5):
        store.update(history(f"job-{number}"))
    store.write_due()
    assert len(store.jobs()) == MAX_JOB_HISTORIES
    store._table.put("other:default", history("invented", "running"))
    assert {f"{job}:{election}" for job, election in store.jobs()} == store._table.keys() - {"other:default"}
    assert not store.active_jobs()


def test_lazy_mapping_loads_each_value_once_and_only_when_it_is_read() -> None:
    """Unknown keys are missing, although the loader would accept them."""
    loaded = []
    mapping = LazyMapping(["a", "b"], lambda key: loaded.append(key) or key.upper())
    assert (list(mapping), len(mapping)) == (["a", "b"], 2)
    assert (mapping["a"], mapping["a"], mapping.get("c")) == ("A", "A", None)
    assert loaded == ["a"]
