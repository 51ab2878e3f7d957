"""Run tickets: their stored format, the queue of a lock, and the turns that follow from it."""

import asyncio
import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.api.job_settings import LOCK, NEEDS, RERUN, JobSettings
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.jobs.history.run_control import JobRunControl
from leader.jobs.history.store import JobHistoryStore
from leader.jobs.history.tickets import MAX_TICKET_CHARS, TICKET_SCHEMA
from leader.jobs.waiting.service import RunTurnService, TurnRequest
from leader.model.gap import MANUAL_NONCE_PREFIX, late_nonce_prefix
from leader.model.job_history import JobHistoryEntry
from leader.model.run_details import RunStage, RunTicket
from leader.model.runs import RunRecord, RunState
from tests.support.fake_job_history import InMemoryRecords, history_in_memory, no_crontabs

LOCKED = JobSettings({LOCK: "db"})


def add_run(history, job, at_ms, settings=LOCKED, *, node="a", is_waiting=True):
    """Record a running run with its ticket. The job's name is also its ID."""
    run = RunRecord(job, job, RunState.RUNNING, node, "default", 1, at_ms)
    history.record(run, 45_000)
    history.tickets.open(run, settings, is_waiting=is_waiting)
    return run


def ticket_of(history, run):
    """Return a run's ticket."""
    return history.tickets.get((run.job, run.election), JobHistoryEntry.from_record(run))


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


@pytest.mark.parametrize(("has_restarted", "held_until_ms"), [(False, 600_000), (True, 0)])
async def test_reopening_a_ticket_ends_only_the_hold_of_an_earlier_agent(has_restarted, held_until_ms):
    """A stopping agent still reopens its runs' tickets while it waits for their holds to be replicated."""
    records = InMemoryRecords()
    history = JobHistoryStore(records, no_crontabs())
    run = add_run(history, "dump", 1, is_waiting=False)
    history.tickets.hold(run, 600_000)
    if has_restarted:
        history = JobHistoryStore(records, no_crontabs())
    history.tickets.reopen((run.job, run.election), JobHistoryEntry.from_record(run))
    assert ticket_of(history, run).held_until_ms == held_until_ms
