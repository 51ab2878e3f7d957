"""Run tickets: their stored format, the queue of a lock, and the turns that follow from it."""

import asyncio
import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.api.job_settings import LOCK, NEEDS, OVERLAP, RERUN, JobSettings
from leader.base import clock
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.jobs.history.run_control import JobRunControl
from leader.jobs.history.store import JobHistoryStore
from leader.jobs.history.tickets import (
    MAX_ENDED_TICKETS,
    MAX_OPEN_TICKETS,
    MAX_TICKET_CHARS,
    TICKET_SCHEMA,
    RunTicketStore,
)
from leader.jobs.waiting.service import RunTurnService, TurnRequest
from leader.model.gap import MANUAL_NONCE_PREFIX, late_nonce_prefix
from leader.model.job_history import JobHistoryEntry
from leader.model.run_details import RunStage, RunTicket
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import InMemoryRecords, history_in_memory, no_crontabs

LOCKED = JobSettings({LOCK: "db"})


def add_run(history, job, at_ms, settings=LOCKED, *, node="a", nonce="", is_waiting=True):  # noqa: PLR0913
    """Record a running run with its ticket. By default, the job's name is also its ID."""
    run = RunRecord(job, nonce or job, RunState.RUNNING, node, "default", 1, at_ms)
    history.record(run, 45_000)
    history.tickets.open(run, settings, is_waiting=is_waiting)
    return run


def key_and_entry(run):
    """Return the arguments by which the ticket store identifies a run."""
    return (run.job, run.election), JobHistoryEntry.from_record(run)


def ticket_of(history, run):
    """Return a run's ticket."""
    return history.tickets.get(*key_and_entry(run))


def stored_nonces(history):
    """Return the run IDs in the record of the job `dump` on node a."""
    return [ticket.nonce for ticket in history.tickets._table["dump:default:a"]]


def test_largest_ticket_fits_and_ignores_unknown_fields():
    """A newer release may share further settings."""
    name = "x" * MAX_NAME_LENGTH
    largest = {str: name, int: 2**53, bool: True, RunStage: RunStage.AWAITING_PARENTS}
    ticket = RunTicket(*(largest[type(default)] for default in RunTicket()))._replace(lock=f"{name}:{name}")
    text = json.dumps(TICKET_SCHEMA.encode((ticket,)), separators=(",", ":"))
    assert len(text) <= MAX_TICKET_CHARS
    assert TICKET_SCHEMA.decode([json.loads(text)[0] | {"priority": []}]) == (ticket,)


@pytest.mark.parametrize("fields", [{"blocker": "\x1b[2J"}, {"lock": 7}, {"called_ms": "now"}])
def test_invalid_ticket_is_rejected(fields):
    """Its names reach terminals and headers."""
    with pytest.raises((ValueError, TypeError)):
        TICKET_SCHEMA.decode([fields])


async def test_queue_has_the_holder_first_and_no_run_that_awaits_a_parent():
    """Every queued run names the holder."""
    history = history_in_memory()
    add_run(history, "child", 1, JobSettings({LOCK: "db", NEEDS: "dump"}))
    last, _ = add_run(history, "last", 3), add_run(history, "next", 2)
    holder = add_run(history, "holder", 4, is_waiting=False)
    history.tickets.open(holder, LOCKED, is_waiting=True)  # a delayed request
    assert [entry.key[0] for entry in history.tickets.queue("db")] == ["holder", "next", "last"]
    assert ticket_of(history, last).blocker == "holder"
    history.record(replace(holder, state=RunState.DONE))
    history.tickets.open(holder, LOCKED, is_waiting=False)  # likewise
    assert [entry.key[0] for entry in history.tickets.queue("db")] == ["next", "last"]


async def test_ticket_is_written_only_after_the_first_sync():
    """Earlier, the write would replace the tickets of the job's other runs."""
    records = InMemoryRecords()
    records.is_first_sync_over = False
    history = JobHistoryStore(records, no_crontabs())
    run = add_run(history, "dump", 1)
    assert not ticket_of(history, run).lock
    records.is_first_sync_over = True
    for listener in records.first_sync_listeners:
        listener()
    assert ticket_of(history, run).lock == "db"


@pytest.mark.parametrize(
    ("nonce", "state", "rerun_ms", "is_repeatable"),
    [
        ("run", RunState.INTERRUPTED, 1, True),
        ("run", RunState.INTERRUPTED, 0, False),
        ("run", RunState.FAILED, 1, False),
        ("run", RunState.STOPPED, 1, False),
        ("asked-to-stop", RunState.INTERRUPTED, 1, False),
        (MANUAL_NONCE_PREFIX, RunState.INTERRUPTED, 1, False),
        (late_nonce_prefix(60_000), RunState.INTERRUPTED, 1, False),
    ],
)
async def test_only_an_interrupted_scheduled_run_that_asked_is_repeatable(
    nonce, state, rerun_ms, is_repeatable
):
    """A stop request counts even if its result was lost."""
    history = history_in_memory()
    history.record(replace(add_run(history, nonce, 1, JobSettings({RERUN: rerun_ms})), state=state))
    history.stop_requests.put(f"{nonce}:default", ("asked-to-stop",))
    assert bool(history.repeatable_run((nonce, "default"))) == is_repeatable


class Node(InMemoryRecords):
    """Node a, which has never seen another. `on_read` stands for the exchange with a majority."""

    sync_problem = ""

    def __init__(self):
        super().__init__()
        self.history, self.on_read = JobHistoryStore(self, no_crontabs()), lambda: True
        self.control = JobRunControl(self.history, InMemoryRecords())
        self._turns = RunTurnService(
            history=self.history,
            control=self.control,
            records=self,
            cluster=SimpleNamespace(recently_seen=lambda: {"a"}, nodes_without=lambda _: set()),
            forecast=lambda _: None,
            silent_for_ns=lambda _: 10**15,
            lease_ns=10**12,
        )

    async def write_then_read(self, *_):
        return bool(self.on_read())

    async def may_start(self, run, number=1):
        return await self._turns.decide(TurnRequest(run, LOCKED, number)) is None


@pytest.mark.parametrize("has_rival", [True, False])
async def test_run_returns_to_the_queue_unless_a_majority_shows_no_rival(has_rival):
    """The rival was called later, and its node has not registered yet. Without one, the read times out."""
    node = Node()
    run = add_run(node.history, "dump", 1)
    node.on_read = lambda: has_rival and add_run(node.history, "index", 2, node="b", is_waiting=False)
    assert not await node.may_start(run)
    assert ticket_of(node.history, run).is_waiting


async def test_outdated_request_does_not_free_the_lock_of_a_started_run():
    """The guard had given it up, and got its turn with the next one."""
    node = Node()
    run = add_run(node.history, "dump", 2)
    assert await node.may_start(run, 2)
    earlier = add_run(node.history, "index", 1)
    assert not await node.may_start(run, 1)
    assert not await node.may_start(earlier)


@pytest.mark.parametrize("has_ended", [False, True])
async def test_waiting_run_is_rechecked_only_until_it_ends(monkeypatch, has_ended):
    """A recheck finds the stop request, and wakes the guard."""
    monkeypatch.setattr("leader.jobs.waiting.service.RECHECK_INTERVAL_S", 0)
    node, events = Node(), []
    add_run(node.history, "dump", 1, is_waiting=False)
    run = add_run(node.history, "index", 2)
    assert not await node.may_start(run)
    node.control.subscribe(run, events.append)
    node.history.stop_requests.put("index:default", (run.nonce,))
    if has_ended:
        node.history.record(replace(run, state=RunState.STOPPED))
    await asyncio.sleep(0.001)  # timers fire in order, so the recheck comes first
    assert ({"event": "turn"} in events) != has_ended


@pytest.mark.parametrize(
    ("has_restarted", "state", "held_until_ms"),
    [(False, "running", 600_000), (True, "running", 0), (True, "interrupted", 600_000)],
)
async def test_reopening_a_ticket_ends_only_the_hold_of_an_earlier_agent(has_restarted, state, held_until_ms):
    """A stopping agent still reopens its tickets. Only the hold keeps an interrupted run from a rerun."""
    history = history_in_memory()
    run = add_run(history, "dump", 1, is_waiting=False)
    add_run(history, "dump", 2, nonce="next")
    history.tickets.hold(run, 600_000)
    history.observe([replace(run, state=RunState(state))])
    if has_restarted:
        saved = history.tickets._table.records["dump:default:a"]
        history.tickets = RunTicketStore(InMemoryRecords(), history.get)
        history.tickets._table.receive(saved)
    history.tickets.reopen(*key_and_entry(run))
    assert ticket_of(history, run).held_until_ms == held_until_ms


@pytest.mark.parametrize(
    ("nonce", "settings", "is_waiting", "stage", "lock"),
    [
        ("run", {}, False, None, None),
        ("run", {}, True, RunStage.QUEUED, ""),
        ("run", {OVERLAP: "wait"}, True, RunStage.QUEUED, "dump:default"),
        ("run", {NEEDS: "export"}, False, RunStage.ACTIVE, ""),
        ("run", {NEEDS: "export"}, True, RunStage.AWAITING_PARENTS, ""),
        (MANUAL_NONCE_PREFIX, {NEEDS: "export"}, True, RunStage.QUEUED, ""),
    ],
)
def test_run_gets_a_ticket_only_if_it_waits_or_has_shared_settings(nonce, settings, is_waiting, stage, lock):
    """It need not be in the history yet. A manual run awaits no parent."""
    tickets, run = (
        history_in_memory().tickets,
        RunRecord("dump", nonce, RunState.RUNNING, "a", "default", 1, 5),
    )
    tickets.open(run, JobSettings(settings), is_waiting=is_waiting)
    assert tickets.find(*key_and_entry(run)) == (stage and RunTicket(nonce, 5, stage, lock=lock))


@pytest.mark.parametrize(
    ("state", "is_waiting", "blocker"),
    [
        ("running", True, "dump"),
        ("interrupted", False, "dump"),
        ("interrupted", True, ""),
        ("done", False, ""),
    ],
)
async def test_run_ahead_in_the_queue_blocks_if_it_runs_or_may_hold_the_lock(state, is_waiting, blocker):
    """Its ticket is still open, as on a silent node. A run behind it never blocks."""
    history = history_in_memory()
    ahead = add_run(history, "dump", 1, node="b", is_waiting=is_waiting)
    run, _ = add_run(history, "index", 2), add_run(history, "behind", 3)
    history.observe([replace(ahead, state=RunState(state))])
    assert ticket_of(history, run).blocker == blocker


async def test_only_a_queued_run_is_blocked_by_the_holder_of_its_lock():
    """One other run awaits a parent, and one has ended while it waited."""
    history = history_in_memory()
    add_run(history, "holder", 1, is_waiting=False)
    child = add_run(history, "child", 2, JobSettings({LOCK: "db", NEEDS: "dump"}))
    history.record(ended := replace(add_run(history, "ended", 3), state=RunState.STOPPED))
    assert [ticket_of(history, run).blocker for run in (child, ended)] == ["", ""]


async def test_queue_skips_a_ticket_whose_run_is_not_in_the_history_yet():
    """The two records are replicated separately."""
    history = history_in_memory()
    history.tickets.open(
        RunRecord("dump", "n", RunState.RUNNING, "b", "default", 1, 1), LOCKED, is_waiting=False
    )
    assert ticket_of(history, add_run(history, "index", 2)).blocker == ""


async def test_runs_of_one_job_queue_by_their_own_lock_on_any_node():
    """The line's lock was edited between two runs. Listeners hear of each lock in a changed record."""
    history, changed = history_in_memory(), []
    history.tickets.queue_listeners.append(changed.append)
    add_run(history, "dump", 1, nonce="remote", node="b")
    add_run(history, "dump", 2, nonce="local")
    add_run(history, "dump", 3, JobSettings({LOCK: "disk"}), nonce="edited")
    add_run(history, "mail", 4, JobSettings({RERUN: 1}))
    queues = [[entry.ticket.nonce for entry in history.tickets.queue(lock)] for lock in ("db", "disk")]
    assert (queues, changed) == ([["remote", "local"], ["edited"]], ["db", "db", "db", "disk"])
    assert {run.nonce for run in history.tickets.open_runs()} == {"remote", "local", "edited", "mail"}


@pytest.mark.usefixtures("virtual_clock")
@pytest.mark.parametrize(
    ("stage", "called_ms_ago", "waited_ms"),
    [(RunStage.ACTIVE, 7000, 7000), (RunStage.ACTIVE, -7000, 0), (RunStage.AWAITING_PARENTS, 7000, 0)],
)
async def test_wait_is_measured_when_the_run_becomes_active(stage, called_ms_ago, waited_ms):
    """The clock may have been set back since the call."""
    history = history_in_memory()
    run = add_run(history, "dump", clock.wall_ms() - called_ms_ago)
    history.tickets.set_stage(*key_and_entry(run), stage)
    assert (ticket_of(history, run).stage, ticket_of(history, run).waited_ms) == (stage, waited_ms)


async def test_ticket_of_an_ended_run_keeps_its_stage():
    """It is the evidence that the command never started."""
    history = history_in_memory()
    history.record(run := replace(add_run(history, "dump", 1), state=RunState.STOPPED))
    history.tickets.set_stage(*key_and_entry(run), RunStage.ACTIVE)
    assert ticket_of(history, run).is_waiting


async def test_run_that_ends_before_the_first_sync_changes_no_ticket():
    """One ticket was loaded from disk, and may be outdated. The other's deferred write is dropped."""
    history = history_in_memory()
    loaded, records = add_run(history, "loaded", 1), history._records
    records.is_first_sync_over = False
    for run in (loaded, add_run(history, "new", 2)):
        history.tickets.end(run)
    records.is_first_sync_over = True
    for listener in records.first_sync_listeners:
        listener()
    assert [run.job for run in history.tickets.open_runs()] == ["loaded"]


async def test_full_record_keeps_the_holder_then_waiting_runs_then_the_oldest():
    """The holder is the newest run here. Ended runs have room of their own."""
    history, unlocked = history_in_memory(), JobSettings({RERUN: 1})
    history.record(replace(add_run(history, "dump", 0, nonce="ended"), state=RunState.STOPPED))
    add_run(history, "dump", 1, unlocked, nonce="without-lock", is_waiting=False)
    waiting = [add_run(history, "dump", 10 + n, nonce=f"waiting-{n}").nonce for n in range(MAX_OPEN_TICKETS)]
    add_run(history, "dump", 99, nonce="holder", is_waiting=False)
    assert stored_nonces(history) == ["holder", *waiting[:-1], "ended"]


@pytest.mark.parametrize(("has_started", "is_recorded"), [(False, True), (True, True), (False, False)])
async def test_older_ended_ticket_is_kept_only_for_a_recorded_run_that_never_started(
    has_started, is_recorded
):
    """Without it, the run would seem to have started."""
    history, old = history_in_memory(), RunRecord("dump", "old", RunState.RUNNING, "a", "default", 1, 1)
    if is_recorded:
        history.record(old, 45_000)
    history.tickets.open(old, LOCKED, is_waiting=not has_started)
    history.tickets.end(old)
    for number in range(MAX_ENDED_TICKETS):
        history.tickets.end(add_run(history, "dump", 2 + number, nonce=f"later-{number}"))
    assert ("old" in stored_nonces(history)) == (is_recorded and not has_started)
