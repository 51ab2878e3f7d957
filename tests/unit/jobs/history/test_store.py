"""The store of job histories: its listings, vetoes and delayed writes, and the containment of faults."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.api.job_settings import LOCK, JobSettings
from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.durations import DAY_MS, HOUR_MS, MILLISECOND_NS, MINUTE_MS
from leader.base.steps import run_at_once
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.history.maintenance import JobHistoryMaintainer, JobRunLivenessEvidence
from leader.jobs.history.recent_runs import RecentRunDisplay
from leader.jobs.history.records import HISTORY_SCHEMA, record_key
from leader.jobs.history.store import (
    OTHER_WRITE_DELAY_NS,
    OWN_WRITE_DELAY_S,
    RESTORE_PERIOD_NS,
    JobHistoryStore,
)
from leader.model.gap import DEFAULT_GAP_MS, MANUAL_NONCE_PREFIX
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import ALL_JOBS_MARK, JobDisableRecord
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


@pytest.fixture
async def store(virtual_clock) -> JobHistoryStore:  # noqa: ARG001 - it stops the clock
    """Provide an empty store in virtual time."""
    return history_in_memory()


def call(nonce: str = "call", after_ms: int = 0, **fields: object) -> JobClaimRequest:
    """Build a claim of the healthy job, with the default gap."""
    tick_ms = clock.wall_ms() + after_ms
    return JobClaimRequest("healthy", nonce, "a", "default", tick_ms, DEFAULT_GAP_MS, 0, **fields)


def written_nonces(store: JobHistoryStore) -> set[str]:
    """Return the IDs of the runs that have left the write buffer."""
    return {entry.nonce for history in store._table.values() for entry in history.runs}


def receive(store: JobHistoryStore, written: JobHistory) -> None:
    """Deliver the record of a history that another node has written."""
    table = ReplicatedRecordTable(HISTORY_SCHEMA)
    table.put(record_key(written.key), written)
    store._table.receive(*table.records.values())


@pytest.mark.parametrize(
    ("has_synced", "sync_problem", "is_current"), [(True, "", True), (False, "", False), (True, "OOM", False)]
)
def test_store_is_current_only_while_its_syncs_succeed(has_synced, sync_problem, is_current) -> None:
    """A majority that responds to heartbeats is not enough."""
    store = history_in_memory()
    store._records.has_synced, store._records.sync_problem = has_synced, sync_problem
    assert store.is_current == is_current


async def test_snapshot_has_a_fixed_set_of_jobs_and_reads_each_at_its_first_use(store) -> None:
    """It is empty while the records are loading, since a failure's clear may still be missing."""
    store.record(run("healthy", RunState.RUNNING), gap_ms=0)
    snapshot = store.histories()
    store.record(run("healthy"))
    store.record(run("later"), gap_ms=0)
    assert (snapshot[HEALTHY].running, ("later", "default") in snapshot) == ((), False)
    store._records.loaded.clear()
    assert not store.histories()


@pytest.mark.parametrize(
    ("state", "gap_ms", "age_ms", "is_protected"),
    [
        ("done", DEFAULT_GAP_MS, 0, False),
        ("done", DAY_MS, DAY_MS - 1, True),
        ("done", DAY_MS, DAY_MS, False),
        ("failed", 0, 35 * DAY_MS, True),
        ("failed", 0, 35 * DAY_MS + 1, False),
    ],
)
async def test_job_outside_cron_is_protected_within_a_long_gap_or_until_its_failure_expires(
    store, state, gap_ms, age_ms, is_protected
) -> None:
    """Its eviction would allow a second run, or end an alert."""
    store.record(replace(run("healthy", RunState(state)), tick_ms=clock.wall_ms() - age_ms), gap_ms)
    assert store.is_protected(store.get(HEALTHY)) == is_protected


@pytest.mark.parametrize(("user", "is_protected"), [("root", True), ("root" + ALL_JOBS_MARK, False)])
async def test_only_an_individual_disable_protects_a_job(store, user, is_protected) -> None:
    """`disable --all` would protect every job that ever ran."""
    store.disabled_jobs.put(HEALTHY, JobDisableRecord(0, None, "", user, "a"), 0)
    assert store.is_protected(JobHistory(HEALTHY)) == is_protected


@pytest.mark.parametrize(
    ("wall_ms", "boot_ms", "is_vetoed"),
    [(DEFAULT_GAP_MS - 1, DEFAULT_GAP_MS - 1, True), (DEFAULT_GAP_MS, 0, False), (0, DEFAULT_GAP_MS, False)],
)
async def test_start_vetoes_a_call_only_within_the_gap_on_both_clocks(
    store, wall_ms, boot_ms, is_vetoed
) -> None:
    """The wall clock may have been set back."""
    store.observe([run("healthy")])
    called_at = clock.now_ns() + boot_ms * MILLISECOND_NS
    assert bool(store.start_within_gap(call(after_ms=wall_ms), called_at)) == is_vetoed


@pytest.mark.parametrize(("nonce", "is_vetoed"), [("n", False), ("next", True)])
async def test_gap_begins_again_with_a_new_start_but_not_with_a_result(
    store, virtual_clock, nonce, is_vetoed
) -> None:
    """A minute has passed, and the wall clock was set back by almost as much."""
    store.observe([run("healthy", RunState.RUNNING)])
    virtual_clock.elapsed_ns, virtual_clock.wall_step_ms = MINUTE_MS * MILLISECOND_NS, 1 - MINUTE_MS
    store.observe([run("healthy", nonce=nonce)])
    assert bool(store.start_within_gap(call(), clock.now_ns())) == is_vetoed


async def test_start_vetoes_the_overdue_call_of_its_tick_beyond_the_gap(store) -> None:
    """A stalled cron calls three minutes after another node has started the run."""
    store.observe([run("healthy")])
    overdue = call(after_ms=3 * MINUTE_MS, overdue_since_ms=clock.wall_ms())
    assert store.start_within_gap(overdue, clock.now_ns()).nonce == "n"


async def test_only_a_run_loaded_from_disk_may_be_stale_and_only_at_first(store, virtual_clock) -> None:
    """A reboot may have ended it. The period begins when the loading ends."""
    store.record(loaded := run("healthy", RunState.RUNNING), gap_ms=0)
    virtual_clock.elapsed_ns += RESTORE_PERIOD_NS
    for listener in store._records.load_listeners:
        listener()
    end = clock.now_ns() + RESTORE_PERIOD_NS
    assert [store.may_be_stale(loaded, now) for now in (end - 1, end)] == [True, False]
    assert not store.may_be_stale(replace(loaded, nonce="new"), end - 1)


@pytest.mark.parametrize(
    ("gap_ms", "nonce", "overlaps"),
    [(0, "call", True), (0, "n", False), (None, "call", False), (None, MANUAL_NONCE_PREFIX, True)],
    ids=["recorded", "same run", "only observed", "only observed, manual call"],
)
async def test_observed_run_blocks_only_a_manual_call(store, gap_ms, nonce, overlaps) -> None:
    """This node may have missed its result, and a scheduled call also checks Redis."""
    store.record(run("healthy", RunState.RUNNING), gap_ms)
    assert bool(store.overlapping_run(call(nonce), {"a"})) == overlaps


@pytest.mark.parametrize(
    ("nonce", "is_waiting", "alive", "is_found"),
    [
        ("n", True, "a", True),
        ("n", False, "a", False),
        ("n", True, "b", False),
        (MANUAL_NONCE_PREFIX, True, "a", False),
    ],
)
async def test_only_a_scheduled_run_on_a_live_node_counts_as_waiting(
    store, nonce, is_waiting, alive, is_found
) -> None:
    """No other will do the work of the new call."""
    store.record(queued := run("healthy", RunState.RUNNING, nonce), gap_ms=0)
    store.tickets.open(queued, JobSettings({LOCK: "db"}), is_waiting=is_waiting)
    assert bool(store.waiting_run(call(), {alive})) == is_found


@pytest.mark.parametrize(
    ("other_ms_ago", "fields", "is_first_start"),
    [(DEFAULT_GAP_MS, {"repeated_nonce": "n"}, True), (1, {}, True), (1, {"repeated_nonce": "n"}, False)],
    ids=["earlier tick", "too late for its veto", "rerun"],
)
async def test_start_is_marked_as_first_unless_it_passed_another_on_purpose(
    store, other_ms_ago, fields, is_first_start
) -> None:
    """Two first starts of one tick raise an alert."""
    store.observe([replace(run("healthy"), tick_ms=clock.wall_ms() - other_ms_ago)])
    request = call(**fields)
    store.record_start(request.run(RunState.RUNNING), request, clock.now_ns())
    assert store.find_run(HEALTHY, "call").is_first_start == is_first_start


async def test_uncalled_run_shows_that_its_job_was_in_a_crontab(store) -> None:
    """The line may be gone by the time the miss is recorded."""
    store.record_missed(HEALTHY, clock.wall_ms(), "a")
    assert store.get(HEALTHY).was_in_crontab


async def test_leader_counts_one_skip_for_each_tick(store) -> None:
    """The first call is retried. The start of the same tick is no skip."""
    store.observe([run("healthy", RunState.RUNNING)])
    for after_ms in (0, 1, MINUTE_MS):
        store.record_skip(call(after_ms=after_ms), SKIPPED, leads=True)
    assert store.get(HEALTHY).skipped_total == 2


@pytest.mark.parametrize(("leader_has_run", "skips"), [(False, 1), (True, 0)])
async def test_follower_records_a_skip_only_if_the_leader_records_nothing_in_time(
    store, virtual_clock, leader_has_run, skips
) -> None:
    """The leader's entry takes precedence."""
    store.record_skip(call(), SKIPPED, leads=False)
    virtual_clock.elapsed_ns += OTHER_WRITE_DELAY_NS - 1
    store.write_due()
    assert store.get(HEALTHY).skipped_total == 0
    store.observe([run("healthy")] * leader_has_run)
    virtual_clock.elapsed_ns += 1
    store.write_due()
    assert store.get(HEALTHY).skipped_total == skips


@pytest.mark.parametrize("is_report", [True, False])
async def test_own_change_is_written_after_a_short_delay(store, is_report) -> None:
    """No claim waits for the write, and no further call is needed."""
    if is_report:
        store.record(run("healthy"), gap_ms=0)
    else:
        store.update(history("healthy"))
    assert written_nonces(store) == set()
    await asyncio.sleep(2 * OWN_WRITE_DELAY_S)
    assert written_nonces(store) == {"n"}


async def test_observed_run_is_written_only_after_its_own_node_had_time(store, virtual_clock) -> None:
    """That node may be dead. A later change does not postpone the write."""
    store.observe([run("healthy", RunState.RUNNING)])
    virtual_clock.elapsed_ns += OTHER_WRITE_DELAY_NS - 1
    store.observe([run("healthy")])
    store.write_due()
    assert written_nonces(store) == set()
    virtual_clock.elapsed_ns += 1
    store.write_due()
    assert written_nonces(store) == {"n"}


async def test_write_now_skips_the_delay_of_own_runs_only(store) -> None:
    """An agent that exits writes the observed runs too."""
    store.record(run("own", nonce="own"), gap_ms=0)
    store.observe([run("healthy", nonce="observed")])
    store.write_now()
    assert written_nonces(store) == {"own"}
    store.write_due(everything=True)
    assert written_nonces(store) == {"own", "observed"}


async def test_number_of_observed_jobs_that_await_their_write_is_bounded(store, monkeypatch) -> None:
    """A server that publishes ever new names cannot fill the memory. A write makes room again."""
    monkeypatch.setattr("leader.jobs.history.store.MAX_UNWRITTEN_JOBS", 2)
    for total in (2, 4):
        store.observe([run(f"job-{total}-{number}") for number in range(3)])
        assert len(store.jobs()) == total
        store.write_due(everything=True)


async def test_received_record_is_merged_with_a_pending_write(store) -> None:
    """Neither run is lost, and the other node's run is listed at once."""
    store.observe([run("healthy", nonce="pending")])
    receive(store, history("healthy", "running", "received"))
    assert {entry.nonce for entry in store.get(HEALTHY).runs} == {"pending", "received"}
    assert [entry.nonce for _, entry in store.running()] == ["received"]


async def test_listeners_hear_only_of_changes(store) -> None:
    """Every server returns every run repeatedly."""
    changes = []
    store.listeners.append(changes.append)
    store.observe([run("healthy")])
    store.observe([run("healthy")])
    store.update(store.get(HEALTHY))
    assert changes == [store.get(HEALTHY)]


async def test_new_run_is_ordered_after_a_run_dated_in_the_future_only(store) -> None:
    """A delayed report of an earlier run keeps its place."""
    now_ms = clock.wall_ms()
    for nonce, after_ms in {"recent": -MINUTE_MS, "delayed": -HOUR_MS, "future": HOUR_MS, "new": 0}.items():
        store.record(replace(run("healthy", nonce=nonce), tick_ms=now_ms + after_ms), gap_ms=0)
    assert [entry.nonce for entry in store.get(HEALTHY).runs] == ["new", "future", "recent", "delayed"]


async def test_interruption_leaves_a_missed_run_unchanged(store) -> None:
    """An interrupted run would count as a start, and cancel the late run."""
    store.record(run("healthy", RunState.MISSED), gap_ms=0)
    store.interrupt(HEALTHY, "n", 5)
    assert store.find_run(HEALTHY, "n").state == RunState.MISSED


@pytest.mark.parametrize(("state", "is_locked"), [(RunState.RUNNING, True), (RunState.DONE, False)])
async def test_only_the_report_of_a_result_frees_the_lock(store, state, is_locked) -> None:
    """A running run is reported again whenever its guard reconnects."""
    store.tickets.open(run("healthy", RunState.RUNNING), JobSettings({LOCK: "db"}), is_waiting=False)
    store.record(run("healthy", state))
    assert bool(store.tickets.queue("db")) == is_locked
