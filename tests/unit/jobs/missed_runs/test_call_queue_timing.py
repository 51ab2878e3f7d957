"""When the queue of unconfirmed misses reads the history and decides, in virtual time."""

import asyncio
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.config.load import from_document
from leader.jobs.claims.runs import ReportRunOutcome
from leader.jobs.missed_runs import call_queue
from leader.jobs.missed_runs.call_queue import UnconfirmedMissQueue
from leader.model.gap import DEFAULT_GAP_MS
from leader.model.runs import MAX_STORED_RUNS, RunRecord, RunState
from leader.model.schedule import Schedule
from tests.support.fake_job_history import history_in_memory
from tests.unit.jobs.missed_runs.states import PAY, node

CONFIG = from_document(
    {"cluster": "prod", "quorum": {"instances": ["redis://r1"], "lease": "5s"}}, "leader.toml", node="b"
)
SERVERS = [instance.name for instance in CONFIG.quorum.instances]
NEVER_DUE = replace(PAY, schedule=Schedule("0 0 30 2 *", 1, 1, 1 << 30, 1 << 2))


class Follower:
    """Node b, which is also its queue's shared records, run tracker and cluster."""

    def __init__(self, directory):
        self.history, self.loaded = history_in_memory(), asyncio.Event()
        self.nodes, self.are_nodes_known = {"b": node("b")}, True
        self.is_connected, self.servers_with_claims, self.sync_s = True, SERVERS, 0
        self.syncs, self.reports = 0, []
        self.queue = UnconfirmedMissQueue(
            CONFIG, directory, history=self.history, records=self, runs=self, cluster=self
        )

    def inventories(self):
        return self.nodes

    def known_inventories(self):
        return self.nodes if self.are_nodes_known else None

    def has_majority(self):
        return self.is_connected

    def request_sync(self):
        self.syncs += 1

    async def wait_replicated(self, _timeout_s):
        await asyncio.sleep(self.sync_s)

    async def refresh(self):
        return self.servers_with_claims

    def report(self, report, called_at):
        self.reports.append((report, called_at))

    def miss(self, job="pay", ms_ago=0, term=0):
        """Add a call that saw no start, and return whether the queue took it."""
        run = RunRecord(job, f"run-{ms_ago}", RunState.MISSED, "b", "default", term, clock.wall_ms() - ms_ago)
        return self.queue.add(ReportRunOutcome(run, DEFAULT_GAP_MS), leader="")

    def start_elsewhere(self):
        """Learn that node a has just run the job."""
        self.history.record(RunRecord("pay", "start", RunState.DONE, "a", "default", 1, clock.wall_ms()))

    async def missed_after(self, seconds):
        """Wait, and return the jobs that have been reported as missed."""
        await asyncio.sleep(seconds)
        return [report.run.job for report, _ in self.reports]


@pytest.fixture
async def follower(tmp_path, virtual_clock):  # noqa: ARG001 - the timers are virtual
    """Provide a node whose queue runs, and is idle."""
    follower = Follower(tmp_path)
    follower.loaded.set()
    task = asyncio.create_task(follower.queue.run())
    await asyncio.sleep(0.25)
    yield follower
    assert task.cancel(), "the queue has crashed"


@pytest.mark.parametrize(("ms_ago", "age_ms"), [(30_000, 30_000), (-30_000, 0)])
async def test_confirmed_miss_is_recorded_and_reported_with_the_time_of_its_call(follower, ms_ago, age_ms):
    """After the clock was set back, the call must not seem to lie in the future."""
    called_at = clock.now_ns() - age_ms * MILLISECOND_NS
    follower.miss(ms_ago=ms_ago)
    assert await follower.missed_after(0.1) == ["pay"]
    assert (follower.reports[0][1], follower.syncs, follower.queue.jobs()) == (called_at, 1, [])
    assert follower.history.get(PAY.job_key).last_miss


@pytest.mark.usefixtures("virtual_clock")
async def test_no_miss_is_decided_before_the_saved_records_are_loaded(tmp_path):
    """They may have the start."""
    follower = Follower(tmp_path)
    follower.miss()
    task = asyncio.create_task(follower.queue.run())
    assert await follower.missed_after(5) == []
    follower.loaded.set()
    assert await follower.missed_after(0.1) == ["pay"]
    task.cancel()


@pytest.mark.parametrize(("has_started", "missed"), [(False, ["pay"]), (True, [])])
async def test_miss_waits_for_a_majority_which_may_refute_it(follower, has_started, missed):
    """The queue retries every second."""
    follower.is_connected = False
    follower.miss()
    assert (await follower.missed_after(5.5), follower.queue.jobs()) == ([], [PAY.job_key])
    if has_started:
        follower.start_elsewhere()
    follower.is_connected = True
    assert (await follower.missed_after(1), follower.queue.jobs()) == (missed, [])


async def test_miss_that_is_added_during_a_read_waits_for_the_next_one(follower):
    """The first read may have passed its start."""
    follower.sync_s = 2
    follower.miss("first", ms_ago=1)
    await asyncio.sleep(1)
    follower.miss("second")
    assert await follower.missed_after(2) == ["first"]
    assert await follower.missed_after(1.1) == ["first", "second"]


@pytest.mark.parametrize(("stays_connected", "missed"), [(True, ["pay"]), (False, [])])
async def test_servers_without_claims_delay_a_miss_by_a_lease_and_a_minute(follower, stays_connected, missed):
    """A node that is cut off notices it within that time, and keeps waiting."""
    follower.servers_with_claims = []
    follower.miss()
    assert await follower.missed_after(64.5) == []
    follower.is_connected = stays_connected
    assert await follower.missed_after(1) == missed


@pytest.mark.parametrize(("term", "jobs"), [(0, []), (7, [PAY.job_key])])
async def test_call_that_was_not_due_is_dropped_at_once_unless_this_node_led(follower, term, jobs):
    """On the leader, every call should have started its job."""
    follower.nodes = {"b": node("b", NEVER_DUE)}
    assert (follower.miss(term=term), follower.queue.jobs()) == (True, jobs)


@pytest.mark.parametrize(
    ("lines", "has_started", "missed"), [([], False, ["pay"]), ([], True, []), ([NEVER_DUE], False, [])]
)
async def test_miss_that_waits_for_the_crontabs_needs_no_further_read(follower, lines, has_started, missed):
    """A late start or the crontab can still refute it."""
    follower.nodes, follower.are_nodes_known = {"b": node("b", *lines)}, False
    follower.miss()
    assert await follower.missed_after(5.5) == []
    if has_started:
        follower.start_elsewhere()
    follower.are_nodes_known = True
    assert (await follower.missed_after(1), follower.queue.jobs(), follower.syncs) == (missed, [], 1)


@pytest.mark.parametrize(("is_evicted_before_read", "missed"), [(True, []), (False, ["pay"])])
async def test_eviction_refutes_only_a_miss_that_no_read_has_confirmed(
    follower, is_evicted_before_read, missed
):
    """The evicted history may have had the start."""
    follower.history.may_have_evicted = lambda *_: is_evicted_before_read
    follower.are_nodes_known = False
    follower.miss()
    await asyncio.sleep(0.5)
    follower.history.may_have_evicted, follower.are_nodes_known = lambda *_: True, True
    assert await follower.missed_after(1) == missed


@pytest.mark.parametrize(
    ("nodes", "in_crontab"),
    [({"b": node("b", PAY)}, True), ({"b": node("b")}, False), ({}, False)],
    ids=["line", "no line", "no inventory"],
)
async def test_latest_call_decides_whether_a_miss_belongs_to_a_cron_job(follower, nodes, in_crontab):
    """The job had a line at its previous call."""
    for at_call in ({"b": node("b", PAY)}, nodes):
        follower.nodes = at_call
        follower.queue.on_call(SimpleNamespace(node="b", job_key=PAY.job_key))
    follower.miss(term=7)
    await asyncio.sleep(0.1)
    assert follower.history.get(PAY.job_key).was_in_crontab == in_crontab


async def test_full_queue_takes_only_misses_of_the_jobs_that_it_has(follower, monkeypatch):
    """The caller records any other at once."""
    monkeypatch.setattr(call_queue, "MAX_JOBS", 2)
    assert [follower.miss(job) for job in "xyzx"] == [True, True, False, True]


async def test_job_keeps_only_as_many_misses_as_its_history_would(follower):
    """The oldest one goes."""
    for minutes in range(MAX_STORED_RUNS, -1, -1):
        follower.miss(ms_ago=minutes * 60_000)
    await asyncio.sleep(0.1)
    expected = [f"run-{minutes * 60_000}" for minutes in reversed(range(MAX_STORED_RUNS))]
    assert [report.run.nonce for report, _ in follower.reports] == expected


async def test_saved_miss_is_restored_until_it_is_decided(follower, tmp_path):
    """The file exists only while there is a miss."""
    follower.miss()
    follower.queue.file.flush()
    assert Follower(tmp_path).queue.jobs() == [PAY.job_key]
    await asyncio.sleep(0.1)
    follower.queue.file.flush()
    assert list(tmp_path.iterdir()) == []
