"""The real coordinator, tracker and history of node a, with fake servers and a fake cluster around them."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from types import SimpleNamespace

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.base.event_bus import AgentEventBus
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseRecordVersion, LeaseState
from leader.election.rules.quorum import JointQuorum
from leader.election.shutdown import HandoverBlockingJobs
from leader.jobs.claims.coordinator import JobCoordinator
from leader.jobs.claims.run_reports import RedisJobRequestWorker
from leader.jobs.claims.runs import (
    ClaimScheduledRun,
    JobRunsRedisRequest,
    JobsLuaScriptReply,
    ReportRunOutcome,
)
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.history.records import record_key
from leader.jobs.history.store import JobHistoryStore
from leader.model.former_runs import FormerRuns
from leader.model.job_status import JobDisableRecord
from leader.model.runs import RunRecord, RunState
from leader.redis_client.failures import RedisNoReplyError, RedisRefusalError
from tests.simulation.jobs_instance import ModelRunStore
from tests.support.fake_job_history import InMemoryRecords, no_crontabs
from tests.unit.jobs.claims.claim_driver import HOLDER, NAMES

LEASE_MS, HEARTBEAT_NS, REQUEST_TIMEOUT_NS = 9000, 3 * SECOND_NS, SECOND_NS
KEY = "report", "default"


def call(**fields) -> JobClaimRequest:
    """Build a call of the job `report` that is made now, and waits for 20 s."""
    return replace(
        JobClaimRequest("report", "mine", "a", "default", clock.wall_ms(), 45_000, 20_000), **fields
    )


def run_of(node: str, state: RunState = RunState.RUNNING, *, ago_s: int = 0, **fields) -> RunRecord:
    """Build a run of the job `report` that was called `ago_s` before now."""
    tick_ms = clock.wall_ms() - ago_s * 1000
    return replace(
        RunRecord("report", f"of-{node}", state, node, "default", 6, tick_ms, ago_s * 1000), **fields
    )


def lease_record(process: str, holder: LeaseHolder) -> LeaseRecord:
    """Build the record of a lease that is held."""
    return LeaseRecord(process, LeaseRecordVersion(1, "n"), LeaseState.HELD, holder.term, holder)


class FakeRedisServer:
    """The simulation's model of `jobs.lua`, behind the interface of a client. Its lease names node a."""

    min_round_trip_ns = 0

    def __init__(self, name: str) -> None:
        self.name = name
        self.runs = ModelRunStore()
        self.delay_s = self.claim_delay_s = 0.0
        """A request that takes longer than its timeout is not executed."""
        self.refuses = False
        self.is_clock_known = True
        self.batches: list[Sequence[JobRunsRedisRequest]] = []
        self.publish: Callable[[RunRecord], None] = lambda _run: None

    def wall_ms(self) -> int:
        return clock.wall_ms() if self.is_clock_known else 0

    async def call_jobs(self, calls, *, timeout_ns: int = 10 * REQUEST_TIMEOUT_NS) -> JobsLuaScriptReply:
        self.batches.append(calls)
        has_claim = any(isinstance(each.operation, ClaimScheduledRun) for each in calls)
        await self._wait(self.delay_s + has_claim * self.claim_delay_s, timeout_ns)
        records = dict.fromkeys(("default", "other"), lease_record(self.name, HOLDER))
        results, published = self.runs.carry_out(calls, self.name, clock.wall_ms(), records)
        for run in published:
            self.publish(run)
        return JobsLuaScriptReply(self.name, results)

    async def read_run_digests(self) -> dict[str, str]:
        await self._wait(self.delay_s, 10 * REQUEST_TIMEOUT_NS)
        return {job: repr(runs) for job, runs in self.runs.jobs.items()}

    async def _wait(self, delay_s: float, timeout_ns: int) -> None:
        await asyncio.sleep(min(delay_s, timeout_ns / SECOND_NS))
        if delay_s * SECOND_NS > timeout_ns:
            raise RedisNoReplyError(SimpleNamespace(message="timeout"))
        if self.refuses:
            raise RedisRefusalError(SimpleNamespace(message="out of memory"))

    def store(self, run: RunRecord) -> None:
        """Store a run without publishing it."""
        request = JobRunsRedisRequest(run.job, ReportRunOutcome(run))
        self.runs.carry_out([request], self.name, clock.wall_ms(), {})

    def received(self, kind: type) -> list:
        """Return all operations of one kind that were sent to this server."""
        return [
            each.operation for batch in self.batches for each in batch if isinstance(each.operation, kind)
        ]

    def states(self) -> dict[str, str]:
        """Return the state of each stored run, by its ID."""
        return {run.nonce: run.state for run in self.runs.shown("", clock.wall_ms())}


@dataclass
class FakeCluster:
    """A `ClaimClusterView` whose answers a test sets. At first node a leads, and all is well."""

    responsive: Sequence[str]
    leads: bool = True
    nodes: Sequence[str] = "ab"
    records: dict = field(default_factory=dict)
    recreated: frozenset = frozenset()
    registrations: dict[str, int] = field(default_factory=dict)
    namesake_runs: Sequence[str] = ()
    has_moved: bool = False
    last_minute: FormerRuns = field(default_factory=FormerRuns)
    has_former_line: bool = False

    def holder(self, _election: str) -> LeaseHolder | None:
        return HOLDER if self.leads else None

    def responding(self) -> frozenset[str]:
        return frozenset(self.responsive)

    def recreated_records(self) -> frozenset:
        return self.recreated

    def single_server_records(self) -> dict:
        return self.records

    def registered_at(self, node: str, _run_id: str) -> int | None:
        return self.registrations.get(node)

    def alive(self) -> frozenset[str]:
        return frozenset(self.nodes)

    recently_seen = alive

    def is_run_of_namesake(self, nonce: str) -> bool:
        return nonce in self.namesake_runs

    def has_run_from_former_line(self, _key, _tick_ms: int) -> bool:
        return self.has_former_line

    def former_runs(self) -> FormerRuns:
        return self.last_minute

    def was_left_to_former_cluster(self, _tick_ms: int) -> bool:
        return self.has_moved


class FakeSharedRecords(InMemoryRecords):
    """Shared records that count the requests for a sync. A pending sync ends while a caller waits for it."""

    sync_requests = 0

    def request_sync(self) -> None:
        self.sync_requests += 1

    async def wait_replicated(self, timeout_s: float) -> None:
        await asyncio.sleep(timeout_s)
        self.loaded.set()
        self.is_first_sync_over = self.has_synced = True


@dataclass
class FakeSavedStarts:
    """`SavedStarts` on a disk that a test can slow down or break."""

    is_required: bool = False
    works: bool = True
    delay_s: float = 0
    saved: list[int] = field(default_factory=list)

    def requires_saving(self, _key) -> bool:
        return self.is_required

    async def save_start(self, _key, tick_ms: int) -> bool:
        await asyncio.sleep(self.delay_s)
        self.saved.append(tick_ms)
        return self.works


class ClaimNode:
    """Node a. It needs the fixture `start_node`, which provides virtual time and connects the servers."""

    def __init__(self, server_names: tuple[str, ...] = NAMES) -> None:
        self.servers = [FakeRedisServer(name) for name in server_names]
        self.cluster, self.records, self.disk = (
            FakeCluster(server_names),
            FakeSharedRecords(),
            FakeSavedStarts(),
        )
        self.history = JobHistoryStore(self.records, no_crontabs())
        self.guards, self.event_bus = HandoverBlockingJobs(), AgentEventBus("a")
        self.holds_misses = False
        self.misses: list[ReportRunOutcome] = []
        self.disable_pending_s = 0.0
        """For how long after a call its job may be about to be disabled."""
        self._started_at = clock.now_ns()
        self.jobs = JobCoordinator(
            node="a",
            workers={each.name: RedisJobRequestWorker(each, REQUEST_TIMEOUT_NS) for each in self.servers},
            voters=JointQuorum((server_names,)),
            lease_ms=LEASE_MS,
            history=self.history,
            cluster=self.cluster,
            saved_starts=self.disk,
            hold_miss=self._hold_miss,
            guards=self.guards,
            event_bus=self.event_bus,
            heartbeats=RedisHeartbeatSchedule(self._started_at, HEARTBEAT_NS),
            is_disable_pending=lambda _key, waited_ns: waited_ns < self.disable_pending_s * SECOND_NS,
        )
        self.runs = self.jobs.runs
        for server in self.servers:
            server.publish = self.runs.on_published_run

    def _hold_miss(self, report: ReportRunOutcome) -> bool:
        self.misses.append(report)
        return self.holds_misses

    @property
    def elapsed_s(self) -> float:
        """The virtual time since the node's start."""
        return (clock.now_ns() - self._started_at) / SECOND_NS

    async def wait_until(self, elapsed_s: float) -> None:
        """Let virtual time pass until this long after the node's start."""
        assert elapsed_s >= self.elapsed_s
        await asyncio.sleep(elapsed_s - self.elapsed_s)

    async def decide(self, **fields) -> str | None:
        """Make a call, and return its decision."""
        claim = await self.jobs.claim(call(**fields))
        return claim and claim.decision

    async def begin(self, **fields) -> asyncio.Task[str | None]:
        """Make a call in the background, and give it 0.1 s."""
        task = asyncio.create_task(self.decide(**fields))
        await asyncio.sleep(0.1)
        return task

    def slow_down_claims(self, *delays_s: float) -> None:
        """Delay each server's execution of claims; by default, all by half a second."""
        for server, delay_s in zip(self.servers, delays_s or [0.5] * len(self.servers), strict=True):
            server.claim_delay_s = delay_s

    def store(self, run: RunRecord) -> None:
        """Store a run on all servers, unnoticed by the node."""
        for server in self.servers:
            server.store(run)

    def disable_job(self) -> None:
        self.history.disables.put(record_key(KEY), JobDisableRecord(0, None, "maintenance", "root", "a"))

    def recorded_states(self) -> dict[str, str]:
        """Return the state of each run in the history of the job `report`, by its ID."""
        return {run.nonce: run.state for run in self.history.get(KEY).runs}

    def stored_states(self) -> list[dict[str, str]]:
        """Return the states of the runs on each server."""
        return [server.states() for server in self.servers]

    def events(self) -> list[object]:
        """Return the names of the published events."""
        return [event["event"] for event in self.event_bus.recent]
