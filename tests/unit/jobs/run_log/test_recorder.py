"""Which changes of the histories reach the file, when they do, and which periods the log then covers."""

import asyncio
from dataclasses import replace

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MINUTE_MS, SECOND_MS
from leader.jobs.run_log import recorder, run_table
from leader.jobs.run_log.coverage import Period
from leader.jobs.run_log.database import LogUnavailableError
from leader.jobs.run_log.logged_run import LoggedRun
from leader.jobs.run_log.recorder import FLUSH_INTERVAL_S, MAX_CLOCK_STEP_MS, RETRY_DELAY_S, START_DELAY_S
from leader.jobs.run_log.run_table import RunQuery
from leader.model.job_history import JobHistoryEntry
from leader.model.run_details import RunDetails
from leader.model.runs import MAX_STORED_RUNS, RunRecord
from tests.unit.jobs.claims.claim_driver import CALLED_MS

KEY = "pay", "default"


@pytest.fixture
async def node(new_node):
    """Provide a node whose log has begun at second 0."""
    node = new_node()
    await node.recorder.flush()
    node.recorder.new_gap.clear()
    return node


def entry(second: int, state: str = "done") -> JobHistoryEntry:
    """Return a run that was called at this second of the test."""
    at_ms = CALLED_MS + second * SECOND_MS
    return JobHistoryEntry(f"run{second}", state, "a", 1, at_ms, at_ms)


def seconds(periods) -> list[tuple[float, ...]]:
    """Convert periods to seconds of the test."""
    return [tuple((at_ms - CALLED_MS) / SECOND_MS for at_ms in period) for period in periods]


async def written(node) -> list[tuple[str, str]]:
    """Return the ID and the state of each run in the file, oldest first."""
    found = await node.recorder.database.call(lambda db: run_table.find(db, RunQuery()))
    return [(run.id, run.state) for run in reversed(found.runs)]


async def stored_coverage(node) -> list[tuple[float, ...]]:
    """Return the periods in the file."""
    return seconds(await node.recorder.database.call(run_table.read_coverage))


async def count_rows_at(node, *times_s: float) -> list[int]:
    """Wait until each of these seconds of the test, and count the runs in the file."""
    counts = []
    for at_s in times_s:
        await asyncio.sleep(at_s - (clock.wall_ms() - CALLED_MS) / SECOND_MS)
        counts.append(len(await written(node)))
    return counts


async def test_runs_are_written_after_the_start_delay_each_interval_and_per_full_batch(
    new_node, start, monkeypatch
):
    """The first run is in the history before the recorder starts."""
    monkeypatch.setattr(recorder, "BATCH_RUNS", 2)
    node, second_flush_s = new_node(), START_DELAY_S + FLUSH_INTERVAL_S
    node.record("pay", entry(0))
    start(node.recorder.run())
    assert await count_rows_at(node, START_DELAY_S - 0.5, START_DELAY_S + 0.5) == [0, 1]
    node.record("pay", entry(1))
    assert await count_rows_at(node, second_flush_s - 1, second_flush_s + 1) == [1, 2]
    node.record("pay", entry(2), entry(3))
    assert await count_rows_at(node, second_flush_s + 2) == [4]
    node.record("pay", entry(4))
    assert await count_rows_at(node, second_flush_s + 3) == [4]


async def test_failed_write_is_retried_from_the_histories(node, start, disk):
    """Meanwhile the log accepts no copies, since it does not know what it covers."""
    node.record("pay", entry(0))
    disk.free = 0
    start(node.recorder.run())
    retry_s = START_DELAY_S + RETRY_DELAY_S
    assert await count_rows_at(node, START_DELAY_S + 1) == [0]
    disk.free = disk.total
    with pytest.raises(LogUnavailableError, match="logging has stopped"):
        await node.recorder.add_copied([], [])
    assert await count_rows_at(node, retry_s - 1, retry_s + 1) == [0, 1]
    assert node.recorder.new_gap.is_set()


async def test_idle_flush_extends_the_coverage_without_a_write(node, disk):
    """A write would fail on this disk."""
    node.record("pay", entry(0))
    await node.recorder.flush()
    disk.free = 0
    await asyncio.sleep(10)
    node.record("pay")
    node.recorder.on_details_change("pay:default")
    node.recorder.on_details_change("unknown:default")
    await node.recorder.flush()
    assert (seconds(node.recorder.coverage), await stored_coverage(node)) == ([(0, 10)], [(0, 0)])


async def test_coverage_does_not_grow_while_the_histories_are_out_of_date(node):
    """The node would not hear of the other nodes' runs."""
    node.histories.is_current = False
    await asyncio.sleep(10)
    assert seconds((await node.recorder.read_unflushed())[0]) == [(0, 0)]
    node.histories.is_current = True
    assert seconds((await node.recorder.read_unflushed())[0]) == [(0, 10)]


@pytest.mark.parametrize(
    ("step_ms", "coverage"),
    [
        (MAX_CLOCK_STEP_MS, [(0, 160)]),
        (HOUR_MS, [(0, 100), (3700, 3700)]),
        (-MAX_CLOCK_STEP_MS, [(0, 100)]),
        (-MAX_CLOCK_STEP_MS - SECOND_MS, [(0, 39)]),
    ],
)
async def test_large_clock_step_leaves_a_gap(node, virtual_clock, step_ms, coverage):
    """The log cannot vouch for time that it has jumped over, or that now lies in the future."""
    await asyncio.sleep(100)
    await node.recorder.flush()
    virtual_clock.wall_step_ms = step_ms
    await node.recorder.flush()
    assert seconds(node.recorder.coverage) == coverage
    assert node.recorder.new_gap.is_set() == (abs(step_ms) > MAX_CLOCK_STEP_MS)


@pytest.mark.parametrize(
    ("count", "coverage"), [(2, [(0, 100)]), (MAX_STORED_RUNS + 1, [(0, 10), (100, 100)])]
)
@pytest.mark.parametrize("cause", ["restart", "lost messages", "new job"])
async def test_runs_that_came_and_went_unseen_leave_a_gap(node, new_node, cause, count, coverage):
    """While the history still has them all, nothing is lost."""
    await asyncio.sleep(10)
    node.record("pay", entry(10))
    await node.recorder.flush()
    await asyncio.sleep(90)
    if cause == "restart":
        node = new_node()
    node.record("other" if cause == "new job" else "pay", *map(entry, range(20, 20 + count)))
    await node.recorder.flush()
    assert seconds(node.recorder.coverage) == coverage


async def test_full_queue_drops_runs_and_leaves_a_gap(node, monkeypatch):
    """The peers then supply them."""
    monkeypatch.setattr(recorder, "MAX_PENDING_RUNS", 1)
    await asyncio.sleep(10)
    await node.recorder.flush()
    await asyncio.sleep(10)
    for second in (4, 5):
        node.record("pay", entry(second))
    await node.recorder.flush()
    assert (await written(node), await stored_coverage(node)) == ([("run4", "done")], [(0, 5), (20, 20)])


async def test_coverage_is_written_only_with_the_last_batch(node, monkeypatch):
    """After a crash between two batches, the log must not claim to be complete."""
    monkeypatch.setattr(recorder, "BATCH_RUNS", 2)
    writes = []
    monkeypatch.setattr(run_table, "add", lambda _db, runs: writes.append(len(runs)))
    monkeypatch.setattr(run_table, "write_coverage", lambda _db, _periods: writes.append("coverage"))
    node.record("pay", *map(entry, range(4)))
    await node.recorder.flush()
    assert writes == [2, 2, "coverage"]


async def test_many_histories_are_read_in_batches_after_a_start(new_node, monkeypatch):
    """Reading all at once would overflow the queue."""
    monkeypatch.setattr(recorder, "BATCH_RUNS", 2)
    monkeypatch.setattr(recorder, "MAX_PENDING_RUNS", 2)
    node = new_node()
    for second in range(5):
        node.record(f"job{second}", entry(second))
    await node.recorder.flush()
    assert len(await written(node)) == 5


async def test_result_that_arrives_during_a_write_is_kept_for_the_next(node, monkeypatch):
    """The write has only the run's start."""
    add = run_table.add
    node.record("pay", entry(0, "running"))
    with monkeypatch.context() as patch:
        patch.setattr(run_table, "add", lambda db, runs: (add(db, runs), node.record("pay", entry(0))))
        await node.recorder.flush()
    await node.recorder.flush()
    assert await written(node) == [("run0", "done")]


async def test_queued_details_survive_a_later_change_of_the_run(node):
    """The details may be evicted before the result arrives."""
    node.record("pay", entry(0, "running"))
    node.details["run0"] = RunDetails("run0", attempts=3)
    node.recorder.on_details_change("pay:default")
    node.details.clear()
    node.record("pay", entry(0))
    _, (run,) = await node.recorder.read_unflushed()
    assert (run.state, run.attempts) == ("done", 3)


@pytest.mark.parametrize(("state", "states"), [("done", ["done", "taken"]), ("skipped", ["skipped"])])
async def test_run_with_a_changed_time_hides_its_earlier_row(node, state, states):
    """The rows of a skip need no such mark, since the table keeps only one of them."""
    node.record("pay", entry(0, "running"))
    await node.recorder.flush()
    node.record("pay", entry(5, state)._replace(nonce="run0"))
    assert [run.state for run in (await node.recorder.read_unflushed())[1]] == states


@pytest.mark.parametrize(
    ("change", "is_queued"),
    [
        pytest.param({}, True, id="trimmed"),
        pytest.param({"job": "other"}, False, id="unknown job"),
        pytest.param({"state": "running"}, False, id="no result"),
        pytest.param({"tick_ms": CALLED_MS + 1}, False, id="too new to be trimmed"),
        pytest.param({"nonce": "run1"}, False, id="still in the history"),
    ],
)
async def test_reported_result_is_logged_only_if_the_history_has_trimmed_its_run(node, change, is_queued):
    """Any other report reaches the log through the history."""
    node.record("pay", *map(entry, range(MAX_STORED_RUNS + 1)))
    await node.recorder.flush()
    run = replace(RunRecord("pay", "run0", "failed", "a", "default", 1, CALLED_MS), **change)
    node.recorder.on_reported_runs([run], None)
    assert len((await node.recorder.read_unflushed())[1]) == is_queued


async def test_evicted_history_is_forgotten(node, start):
    """Ever new job names would otherwise fill the memory."""
    for job in ("pay", "gone"):
        node.record(job, entry(0))
    del node.histories["gone", "default"]
    start(node.recorder.run())
    await asyncio.sleep(START_DELAY_S + 1)
    assert list(node.recorder._seen) == [KEY]


async def test_queued_runs_are_written_before_the_exit(node, new_node):
    """The next agent reads the coverage without writing. Without queued runs, the exit writes nothing."""
    node.recorder.write_before_exit()
    assert await stored_coverage(node) == []
    node.record("pay", entry(0))
    await asyncio.sleep(60)
    node.recorder.write_before_exit()
    node = new_node()
    assert await written(node) == [("run0", "done")]
    assert await node.recorder.read_unflushed() == ([(CALLED_MS, CALLED_MS + MINUTE_MS)], [])


async def test_copied_periods_are_stored_even_without_rows(node, disk):
    """No job may have run in them. A low disk stops copies too."""
    await node.recorder.add_copied([], [Period(CALLED_MS - MINUTE_MS, CALLED_MS)])
    assert await stored_coverage(node) == [(-60, 0)]
    disk.free = 0
    with pytest.raises(LogUnavailableError, match="logging has stopped"):
        await node.recorder.add_copied([run_table.ExportedRun(LoggedRun(1, "a:b", "copy", "done", "b"))], [])
    assert await written(node) == []


async def test_coverage_does_not_grow_until_all_histories_are_read(node, new_node, monkeypatch):
    """A flush is cancelled during its first batch, and the agent exits. The other job's run is not logged."""
    monkeypatch.setattr(recorder, "BATCH_RUNS", 1)
    await node.recorder.add_copied([], [Period(CALLED_MS - MINUTE_MS, CALLED_MS)])
    await asyncio.sleep(10)
    node = new_node()
    for job in ("pay", "other"):
        node.record(job, entry(5))
    flush = asyncio.create_task(node.recorder.flush())
    monkeypatch.setattr(run_table, "add", lambda _db, _runs: flush.cancel())
    await asyncio.wait([flush])
    node.recorder.write_before_exit()
    assert seconds((await node.recorder.read_unflushed())[0]) == await stored_coverage(node) == [(-60, 0)]
