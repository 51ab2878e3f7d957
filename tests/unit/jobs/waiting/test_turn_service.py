"""When a waiting run gets its turn, and when its guard is woken."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.api.job_settings import LOCK, NEEDS, OVERLAP, RERUN, JobSettings
from leader.base import clock
from leader.base.durations import MINUTE_MS, SECOND_NS
from leader.jobs.history.disables import SWITCH_PATH
from leader.jobs.history.run_control import JobRunControl
from leader.jobs.history.store import JobHistoryStore
from leader.jobs.history.tickets import MAX_OPEN_TICKETS, TICKET_SCHEMA
from leader.jobs.waiting.parents import UNKNOWN_TIMEOUT_NS
from leader.jobs.waiting.rules import REPLACED, RERUN_EXPIRED, Obstacle
from leader.jobs.waiting.service import (
    ABSENCE_LEASES,
    NESTED,
    POLL_TIMEOUT_NS,
    RECHECK_INTERVAL_S,
    STOP_REQUESTED,
    TOO_MANY,
    UNDECIDED,
    RunTurnService,
    TurnRequest,
)
from leader.model.gap import MANUAL_NONCE_PREFIX as MANUAL
from leader.model.gap import late_nonce_prefix
from leader.model.job_history import JobHistoryEntry
from leader.model.run_details import RunStage
from leader.model.runs import MAX_STORED_RUNS, RunRecord, RunState
from leader.model.stop_causes import StopCause
from tests.support.fake_job_history import InMemoryRecords, no_crontabs

pytestmark = pytest.mark.usefixtures("virtual_clock")
LEASE_NS = 5 * SECOND_NS
MAX_ABSENCE_NS = ABSENCE_LEASES * LEASE_NS
LOCKED, SERIAL, NEEDS_DUMP = {LOCK: "db"}, {OVERLAP: "wait"}, {NEEDS: "dump"}
BEHIND_DUMP = Obstacle("waiting for dump on b")


class Node(InMemoryRecords):
    """Node a and its guards. Node b is alive. `on_read` is called during the exchange with a majority."""

    sync_problem = ""

    def __init__(self):
        super().__init__()
        self.history = JobHistoryStore(self, no_crontabs())
        self.seen, self.exiting, self.silent_ns = {"a", "b"}, set(), MAX_ABSENCE_NS
        self.on_read, self.reads, self.woken = lambda: None, [], []
        self._requests = {}
        self._control = JobRunControl(self.history, InMemoryRecords())
        self._control.wake_guard = lambda key, _nonce: self.woken.append(key[0])
        self.turns = RunTurnService(
            history=self.history,
            control=self._control,
            records=self,
            cluster=SimpleNamespace(
                recently_seen=self.seen.copy, has_announced_exit=self.exiting.__contains__
            ),
            forecast=lambda _: None,
            silent_for_ns=lambda _: self.silent_ns,
            lease_ns=LEASE_NS,
        )

    async def write_then_read(self, paths, tables, _timeout_s):
        self.reads.append((paths, tables))
        await asyncio.sleep(0)
        self.on_read()
        return True

    def claim(self, job, settings, node="a", prefix="", ago_ms=0):
        """Record a running run without its ticket. Each is called a millisecond after the previous one."""
        number = len(self._requests)
        tick_ms = clock.wall_ms() + number - ago_ms
        run = RunRecord(job, f"{prefix}run{number}", RunState.RUNNING, node, "default", 1, tick_ms)
        self.history.record(run, 45_000)
        self._requests[run.nonce] = TurnRequest(run, JobSettings(settings), 0)
        return run

    def claim_on_b(self, job, settings, prefix="", ago_ms=0, *, is_waiting=False):
        run = self.claim(job, settings, "b", prefix, ago_ms)
        self.history.tickets.open(run, JobSettings(settings), is_waiting=is_waiting)
        return run

    async def ask(self, run, **fields):
        """Send the next request of a run's guard."""
        last = self._requests[run.nonce]
        request = self._requests[run.nonce] = replace(last, number=last.number + 1)
        return await self.turns.decide(replace(request, run=run, **fields))

    def end(self, run, state=RunState.DONE):
        self.history.record(replace(run, state=state))

    def request_stop(self, run):
        self.history.stop_requests.put(f"{run.job}:default", (run.nonce,))

    def ticket(self, run):
        return self.history.tickets.get((run.job, run.election), JobHistoryEntry.from_record(run))

    async def count_wakeups(self, rechecks):
        """Let this many rechecks pass, and return how often a guard was woken meanwhile."""
        self.woken.clear()
        await asyncio.sleep(rechecks * RECHECK_INTERVAL_S + 0.001)
        return len(self.woken)


@pytest.fixture
async def node(caplog):
    """Provide a node that is in sync, and check that no recheck has failed."""
    yield Node()
    assert not caplog.get_records("call")


@pytest.mark.parametrize(("settings", "tables"), [(LOCKED, [TICKET_SCHEMA.name]), ({}, [])])
async def test_run_starts_after_reading_its_records_from_a_majority(node, settings, tables):
    """Only a run with a lock needs the tickets of all jobs."""
    run = node.claim("index", settings)
    assert await node.ask(run) is None
    ((paths, read_tables),) = node.reads
    assert [path.partition("/")[2] for path in paths if path != SWITCH_PATH] == ["index:default"] * 3
    assert (SWITCH_PATH in paths, read_tables, node.ticket(run).stage) == (True, tables, RunStage.ACTIVE)
    assert await node.count_wakeups(1) == 0


async def test_unknown_run_waits_unless_the_history_has_trimmed_it(node):
    """A trimmed run never returns, but a new one may be about to arrive."""
    runs = [node.claim("index", {}) for _ in range(MAX_STORED_RUNS + 1)]
    for run in runs:
        node.end(run)
    assert await node.ask(runs[0]) == REPLACED
    assert (
        await node.turns.decide(TurnRequest(replace(runs[-1], nonce="new"), JobSettings({}), 1)) == UNDECIDED
    )


async def test_request_for_an_ended_run_or_that_of_another_node_is_refused(node):
    """Each node decides only for its own runs."""
    ended, foreign = node.claim("index", LOCKED), node.claim("dump", LOCKED, "b")
    node.end(ended)
    for run in (ended, replace(foreign, node="a")):
        assert await node.ask(run) == Obstacle("this node has no such active run", StopCause.WAIT_REFUSED)


async def test_overlapping_or_repeated_request_is_not_decided(node):
    """It could return the ticket of a started command to the queue."""
    run = node.claim("index", LOCKED)
    assert await asyncio.gather(node.ask(run), node.ask(run)) == [None, UNDECIDED]
    assert await node.ask(run, number=1) == UNDECIDED
    assert await node.ask(run) is None


async def test_run_without_room_for_its_ticket_is_refused(node):
    """The earlier runs keep their places."""
    for _ in range(MAX_OPEN_TICKETS):
        node.history.tickets.open(node.claim("index", LOCKED), JobSettings(LOCKED), is_waiting=True)
    assert await node.ask(node.claim("index", LOCKED)) == TOO_MANY


@pytest.mark.parametrize(
    ("change", "obstacle"),
    [
        pytest.param(Node.request_stop, STOP_REQUESTED, id="stop request"),
        pytest.param(lambda node, _run: node.end(node.claim("index", {})), REPLACED, id="later run"),
        pytest.param(
            lambda node, run: node.history.interrupt(("index", "default"), run.nonce, 0),
            UNDECIDED,
            id="marked as interrupted",
        ),
    ],
)
@pytest.mark.parametrize("is_known_locally", [True, False])
async def test_unwanted_run_does_not_start(node, change, obstacle, is_known_locally):
    """The notification may be lost, so that only the majority's records show the change."""
    run = node.claim("index", LOCKED)
    if is_known_locally:
        change(node, run)
    else:
        node.on_read = lambda: change(node, run)
    assert await node.ask(run) == obstacle
    assert (node.ticket(run).stage, len(node.reads)) == (RunStage.QUEUED, 0 if is_known_locally else 1)


async def test_run_does_not_start_if_an_older_record_has_replaced_its_ticket(node):
    """The other nodes would not see that it holds the lock."""
    run = node.claim("index", LOCKED)
    node.on_read = lambda: node.history.tickets.end_for_lost_node(run)
    assert await node.ask(run) == UNDECIDED


@pytest.mark.parametrize(
    ("own_prefix", "ago_ms", "is_manual_run_waiting", "waits"),
    [
        pytest.param("", 0, False, True, id="later manual run"),
        pytest.param("", 2 * MINUTE_MS, False, False, id="earlier manual run"),
        pytest.param("", 0, True, False, id="waiting manual run"),
        pytest.param(MANUAL, 0, False, False, id="two manual runs"),
    ],
)
async def test_run_waits_for_a_manual_run_that_may_replace_it(
    node, own_prefix, ago_ms, is_manual_run_waiting, waits
):
    """If that run succeeds, this one is cancelled."""
    run = node.claim("index", {}, prefix=own_prefix, ago_ms=MINUTE_MS)
    node.claim_on_b("index", {}, MANUAL, ago_ms, is_waiting=is_manual_run_waiting)
    assert await node.ask(run) == (Obstacle("waiting for the result of a manual run") if waits else None)


# Parents.


async def test_run_joins_the_queue_once_its_parent_has_succeeded(node):
    """From then on, a new run of the parent no longer delays it."""
    dump, holder = node.claim_on_b("dump", {}), node.claim_on_b("backup", LOCKED)
    run = node.claim("index", NEEDS_DUMP | LOCKED)
    assert await node.ask(run) == Obstacle("waiting for dump", parent="dump")
    assert (node.ticket(run).blocker, await node.count_wakeups(1)) == ("dump", 0)
    node.end(dump)
    assert await node.count_wakeups(1) == 1
    assert await node.ask(run) == Obstacle("waiting for backup on b")
    node.claim_on_b("dump", {})
    node.end(holder)
    assert await node.ask(run) is None


async def test_stop_request_ends_the_wait_for_a_parent(node):
    """The parent may run for hours. The final answer needs no recheck."""
    node.claim_on_b("dump", {})
    run = node.claim("index", NEEDS_DUMP)
    await node.ask(run)
    node.request_stop(run)
    assert await node.ask(run) == STOP_REQUESTED
    assert (node.ticket(run).blocker, await node.count_wakeups(1)) == ("dump", 0)


async def test_time_without_a_majority_does_not_count_against_a_parent(node, virtual_clock):
    """This node could not have heard of the parent's run."""
    run = node.claim("index", NEEDS_DUMP)
    await node.ask(run)
    node.sync_problem = "no majority responds"
    assert await node.ask(run) == UNDECIDED
    virtual_clock.elapsed_ns += UNKNOWN_TIMEOUT_NS
    node.sync_problem = ""
    assert await node.ask(run) == Obstacle("waiting for dump", parent="dump")


# Locks.


async def test_lock_goes_to_the_earliest_call_whose_guard_is_woken_at_once(node):
    """The order of the requests does not matter."""
    holder = node.claim_on_b("dump", LOCKED)
    first, second = node.claim("index", LOCKED), node.claim("report", LOCKED)
    assert [await node.ask(run) for run in (second, first)] == [BEHIND_DUMP] * 2
    assert (node.woken, node.reads) == ([], [])
    node.end(holder)
    assert node.woken == ["index"]
    assert [await node.ask(run) for run in (second, first)] == [Obstacle("waiting for index on a"), None]


async def test_ticket_that_arrives_before_its_run_holds_the_lock(node):
    """The history is a separate record."""
    rival = RunRecord("dump", "new", RunState.RUNNING, "b", "default", 1, clock.wall_ms())
    node.history.tickets.open(rival, JobSettings(LOCKED), is_waiting=False)
    assert await node.ask(node.claim("index", LOCKED)) == BEHIND_DUMP


async def test_run_does_not_wait_for_the_lock_of_its_enclosing_run(node):
    """That would be a deadlock."""
    holder = node.claim_on_b("dump", LOCKED)
    assert await node.ask(node.claim("index", LOCKED), enclosing_runs=[holder.nonce]) == NESTED


async def test_rerun_gives_up_its_wait_for_the_lock_after_its_limit(node, virtual_clock):
    """The limit counts from the scheduled time."""
    node.claim_on_b("dump", LOCKED)
    node.end(node.claim("index", {}, "b", ago_ms=MINUTE_MS), RunState.INTERRUPTED)
    settings = LOCKED | {RERUN: 2 * MINUTE_MS}
    rerun = node.claim("index", settings, prefix=late_nonce_prefix(MINUTE_MS), ago_ms=MINUTE_MS)
    virtual_clock.wall_step_ms = rerun.tick_ms + 2 * MINUTE_MS - clock.wall_ms()
    assert await node.ask(rerun) == BEHIND_DUMP
    virtual_clock.wall_step_ms += 1
    assert await node.ask(rerun) == RERUN_EXPIRED


@pytest.mark.parametrize(
    ("settings", "is_waiting", "is_seen", "silent_ns", "obstacle"),
    [
        pytest.param(LOCKED, False, True, MAX_ABSENCE_NS, BEHIND_DUMP, id="alive"),
        pytest.param(LOCKED, False, False, MAX_ABSENCE_NS - 1, BEHIND_DUMP, id="briefly absent"),
        pytest.param(LOCKED, False, False, MAX_ABSENCE_NS, None, id="silent"),
        pytest.param(LOCKED, True, True, 0, None, id="not started"),
        pytest.param({}, False, True, 0, None, id="still no lock"),
    ],
)
async def test_run_waits_for_a_previous_run_from_before_its_line_got_the_lock(
    node, settings, is_waiting, is_seen, silent_ns, obstacle
):
    """That run has no ticket in the lock's queue."""
    node.claim_on_b("dump", {LOCK: "old"}, is_waiting=is_waiting)
    node.silent_ns = silent_ns
    if not is_seen:
        node.seen.remove("b")
    assert await node.ask(node.claim("dump", settings)) == obstacle


@pytest.mark.parametrize(
    ("settings", "facts", "keeps_its_place"),
    [
        (LOCKED, "", True),
        (LOCKED, "exiting", False),
        (LOCKED, "exiting reserved", True),
        (LOCKED, "waiting", False),
        (LOCKED, "waiting reserved", False),
        (LOCKED, "waiting seen", True),
        (LOCKED, "waiting new", True),
        (LOCKED, "finished", False),
        (SERIAL, "", False),
        (SERIAL, "reserved", True),
    ],
)
async def test_ticket_of_a_silent_node_counts_while_its_command_may_be_running(
    node, virtual_clock, settings, facts, keeps_its_place
):
    """`LEADER_OVERLAP=wait` accepts the risk, since a frequent job would lose many runs after a crash."""
    rival = node.claim_on_b("dump", settings, is_waiting="waiting" in facts)
    if "reserved" in facts:
        node.history.tickets.hold(rival, clock.wall_ms() + MINUTE_MS)
    if "finished" in facts:
        result = JobHistoryEntry.from_record(replace(rival, state=RunState.DONE))
        node.history.update(node.history.get(("dump", "default")).with_runs([result]))
    if "exiting" in facts:
        node.exiting.add("b")
    if "seen" not in facts:
        node.seen.remove("b")
    virtual_clock.elapsed_ns += MAX_ABSENCE_NS - ("new" in facts)
    assert await node.ask(node.claim("dump", settings)) == (BEHIND_DUMP if keeps_its_place else None)


# Rechecks.


async def test_recheck_wakes_the_guard_once_the_holder_is_silent_but_grants_no_turn(node):
    """No event reports the silence. Each request replaces the timer of the previous one."""
    node.claim_on_b("dump", SERIAL)
    run = node.claim("dump", SERIAL)
    assert [await node.ask(run), await node.ask(run)] == [BEHIND_DUMP] * 2
    assert await node.count_wakeups(MAX_ABSENCE_NS // SECOND_NS // RECHECK_INTERVAL_S) == 0
    node.seen.remove("b")
    assert (await node.count_wakeups(2), node.ticket(run).stage) == (2, RunStage.QUEUED)


@pytest.mark.parametrize("prefix", ["", MANUAL])
async def test_guard_that_stops_asking_leaves_the_queue_until_it_asks_again(node, prefix):
    """After Ctrl-Z, it would keep later runs from a free lock. A manual run still ignores its parents."""
    node.claim_on_b("dump", LOCKED)
    run = node.claim("index", LOCKED | ({NEEDS: "absent"} if prefix else {}), prefix=prefix)
    await node.ask(run)
    await node.count_wakeups(POLL_TIMEOUT_NS // SECOND_NS // RECHECK_INTERVAL_S)
    assert node.ticket(run).stage == RunStage.QUEUED
    assert (await node.count_wakeups(2), node.ticket(run).stage) == (0, RunStage.AWAITING_PARENTS)
    assert (await node.ask(run), node.ticket(run).stage) == (BEHIND_DUMP, RunStage.QUEUED)


async def test_guard_that_stops_asking_still_names_its_parent(node):
    """The displays and the detection of cycles read that name."""
    node.claim_on_b("dump", {})
    run = node.claim("index", NEEDS_DUMP)
    await node.ask(run)
    await asyncio.sleep(2 * POLL_TIMEOUT_NS / SECOND_NS)
    assert node.ticket(run).blocker == "dump"
