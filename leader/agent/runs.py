"""The agent's side of `leader once`: claiming ticks and tracking their runs.

`leader/protocol/tick_claim.py` decides when a tick is won. This module sends the requests, caches the runs
and detects a `once` client that died. Claims for the same job are made one at a time.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from leader import clock
from leader.agent.claim_checks import check_claim
from leader.agent.event_bus import AgentEventBus
from leader.agent.job_history import JobHistoryStore
from leader.agent.job_history_maintenance import JobHistoryMaintainer, JobRunLivenessEvidence
from leader.agent.record_store import SharedRecordStore
from leader.agent.run_ledger import RecentJobRunStats
from leader.agent.run_refresh import RunCacheRefreshSchedule
from leader.agent.run_reports import RedisJobReply, RedisJobRequestWorker, RedisRunReportWriter
from leader.agent.scheduling import RedisHeartbeatSchedule, wait_for_event
from leader.agent.shutdown import HandoverBlockingJobs
from leader.errors import Refused
from leader.immutable import immutable
from leader.protocol.calls import LeaseHolder, LeaseRecordVersion
from leader.protocol.events import NS_PER_MS, Instant
from leader.protocol.gap import MANUAL_NONCE_PREFIX
from leader.protocol.job_history import DISABLED, END_STATES, SKIPPED
from leader.protocol.quorum import JointQuorum
from leader.protocol.runs import (
    MAX_STORED_RUNS,
    ClaimScheduledRun,
    JobKey,
    JobRunsRedisRequest,
    ReadRuns,
    ReportRunOutcome,
    RunCache,
    RunOperationResult,
    RunRecord,
    RunState,
)
from leader.protocol.snapshot import JobView
from leader.protocol.tick_claim import (
    JobClaimClusterState,
    JobClaimDecision,
    JobClaimRequest,
    PerServerRunOperation,
    ScheduledRunClaimer,
)

RECONNECT_TIMEOUT_NS = 5_000_000_000
"""How long a run's `once` client may take to reconnect before the run counts as interrupted."""

FETCH_TIMEOUT_S = 3.0
"""The timeout for fetching runs. It is independent of the lease because users wait for it."""

SKIP_STATES = {JobClaimDecision.OVERLAPS: SKIPPED, JobClaimDecision.DISABLED: DISABLED}

Unregister = Callable[[], None]


@immutable
class JobCoordinatorContext:
    """The job coordinator's node name, Redis workers, quorum, lease duration and shared record store."""

    node: str
    workers: Mapping[str, RedisJobRequestWorker]
    voters: JointQuorum
    lease_ms: int
    records: SharedRecordStore | None = None


@immutable
class ClusterStateCallbacks:
    """Callbacks that give the job coordinator the current cluster state.

    They report this node's leadership, which Redis servers respond or have lost their data, and which nodes
    are alive or were seen recently.
    """

    holder: Callable[[str], LeaseHolder | None]
    responding: Callable[[], frozenset[str]]
    recreated_records: Callable[[], frozenset[tuple[str, LeaseRecordVersion]]]
    alive: Callable[[], frozenset[str]]
    recently_seen: Callable[[], frozenset[str]]


@dataclass(slots=True)
class LocalJobRun:
    """A job run on this node, and the connection status of the `leader once` process that executes it."""

    run: RunRecord
    since: Instant
    connected: int
    disconnected_at: Instant


class JobCoordinator:
    """Claim scheduled job runs in Redis for `leader once` processes, and track the runs until they end."""

    def __init__(
        self,
        quorum: JobCoordinatorContext,
        cluster: ClusterStateCallbacks,
        guards: HandoverBlockingJobs,
        event_bus: AgentEventBus,
        heartbeats: RedisHeartbeatSchedule,
    ) -> None:
        self._run_cache = RunCache()
        self.history = JobHistoryStore(quorum.records)
        self._maintainer = JobHistoryMaintainer(self.history, quorum.node, self._leads)
        self.ledger = RecentJobRunStats(self._run_cache, self.history)
        self.call_listeners: list[Callable[[JobClaimRequest], None]] = []
        """Callbacks for each call of `once` that arrives, before it is decided."""
        self.is_false_miss: Callable[[JobClaimRequest], bool] = lambda _request: False
        self._quorum = quorum
        self._cluster = cluster
        self._guards = guards
        self._event_bus = event_bus
        self._heartbeats = heartbeats
        self._reports = RedisRunReportWriter(heartbeats.interval_ns, quorum.voters)
        self._claims: dict[ScheduledRunClaimer, asyncio.Event] = {}
        self._active_claims: dict[JobKey, ScheduledRunClaimer] = {}
        """The claim that may currently proceed, by job."""
        self._local_runs: dict[str, LocalJobRun] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._started_at = clock.now_ns()
        self._stopping = False

    # Lifecycle.

    async def run(self) -> None:
        """Run the workers, report delivery and periodic maintenance until cancelled."""
        unregister = self._event_bus.subscribe(self._on_change)
        try:
            async with asyncio.TaskGroup() as group:
                for worker in self._quorum.workers.values():
                    group.create_task(worker.run(), name=f"jobs {worker.name}")
                group.create_task(self._reports.run(self._quorum.workers), name="reports")
                group.create_task(self._maintain(), name="runs")
        finally:
            unregister()

    def stop(self) -> None:
        """Stop claiming job runs, because the agent is shutting down.

        Claims already sent to Redis finish first. The others are abandoned, and their clients retry them.
        """
        self._stopping = True
        self.wake_claims()

    def _on_change(self, change: Mapping[str, object]) -> None:
        if change["event"] in ("gained", "lost"):
            self.wake_claims()
        if change["event"] == "gained":
            self.history.request_sync()

    def _leads(self, election: str) -> bool:
        return self._cluster.holder(election) is not None

    def on_published_run(self, run: RunRecord) -> None:
        """Record a run that a Redis server published."""
        now = clock.now_ns()
        self._run_cache.on_published(run, now)
        self._notify_claims((run,), now)

    def _record_runs(self, instance: str, runs: tuple[RunRecord, ...]) -> None:
        """Record the runs in a Redis server's reply."""
        now = clock.now_ns()
        self._run_cache.on_reply(instance, runs, now)
        self._notify_claims(runs, now)

    def _notify_claims(self, runs: tuple[RunRecord, ...], now: Instant) -> None:
        self.ledger.count(runs, now)
        self.history.observe(run for run in runs if not self._is_recorded_locally(run))
        jobs = {(run.job, run.election) for run in runs}
        for tick, event in self._claims.items():
            if tick.request.job_key in jobs:
                for run in runs:
                    if (run.job, run.election) == tick.request.job_key:
                        tick.on_published(run, now)
                event.set()

    def _is_recorded_locally(self, run: RunRecord) -> bool:
        """Return whether a job run reported by Redis is this agent's own, and so need not be recorded again.

        A run that the agent is still trying to reserve also counts. It is recorded when that attempt ends.
        """
        known, claim = self._run_cache.find(run), self._active_claims.get((run.job, run.election))
        if claim is not None and claim.request.nonce == run.nonce:
            return claim.is_in_flight
        return known is not None and known.is_own

    def wake_claims(self) -> None:
        """Wake all pending requests to start a job, so that they check whether they can proceed."""
        for event in self._claims.values():
            event.set()

    # Ticks.

    async def claim(self, request: JobClaimRequest) -> ScheduledRunClaimer | None:
        """Request the exclusive right to execute a scheduled job run on this node.

        Return the attempt with its decision, or None if the agent stops first.
        """
        for listener in self.call_listeners:
            listener(request)
        if self._leads(request.election):
            await self.history.wait_synced()
        now = clock.now_ns()
        tick = ScheduledRunClaimer(request, self._quorum.voters, self._quorum.lease_ms, now, self._run_cache)
        event = self._claims[tick] = asyncio.Event()
        unregister: Unregister | None = None
        try:
            while not self._is_over(tick):
                event.clear()
                unregister = self._advance(tick, unregister)
                if not self._is_over(tick):
                    await wait_for_event(event, max(0.001, (tick.wake_at - clock.now_ns()) / 1e9))
        finally:
            self._finish_claim(tick, unregister)
        return tick if tick.decision is not None else None

    def _is_over(self, tick: ScheduledRunClaimer) -> bool:
        return tick.decision is not None or (self._stopping and not tick.is_in_flight)

    def _advance(self, tick: ScheduledRunClaimer, unregister: Unregister | None) -> Unregister | None:
        """Send the next Redis requests needed to reserve a scheduled job run; `tick` tracks that attempt.

        Leadership hand-overs are blocked while the reservation is in progress. Return a callback that removes
        the block, or None if there is no block. `unregister` must be the previous call's return value.
        """
        context, now = self._claim_context(tick), clock.now_ns()
        for request in tick.step(check_claim(tick, context, self.history, self._run_cache, now), now):
            task = asyncio.create_task(self._send(tick, request))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        if tick.is_in_flight and unregister is None:
            return self._guards.register(tick.request.election, lambda _change: None)
        if unregister is not None and not tick.is_in_flight:
            unregister()
            return None
        return unregister

    def _claim_context(self, tick: ScheduledRunClaimer) -> JobClaimClusterState:
        holder = self._cluster.holder(tick.request.election)
        if holder is not None and self._active_claims.setdefault(tick.request.job_key, tick) is not tick:
            holder = None
        return JobClaimClusterState(
            holder, self._cluster.responding(), self._cluster.alive(), self._cluster.recently_seen()
        )

    async def _send(self, tick: ScheduledRunClaimer, request: PerServerRunOperation) -> None:
        response = await self._quorum.workers[request.instance].request(
            JobRunsRedisRequest(tick.request.job, request.operation)
        )
        now = clock.now_ns()
        if response is None:
            tick.on_timeout(request.instance, now)
        else:
            self._record_runs(request.instance, response.result.runs)
            tick.on_reply(request.instance, response.process, response.result, now)
        if tick in self._claims:
            self._claims[tick].set()
        elif isinstance(request.operation, ClaimScheduledRun):
            self._report_not_started(tick)

    def _finish_claim(self, tick: ScheduledRunClaimer, unregister: Unregister | None) -> None:
        del self._claims[tick]
        if self._active_claims.get(tick.request.job_key) is tick:
            del self._active_claims[tick.request.job_key]
            self.wake_claims()
        if unregister is not None:
            unregister()
        if tick.decision is JobClaimDecision.YOURS:
            self._start_run(tick)
        else:
            self._report_not_started(tick)
        if tick.decision in SKIP_STATES:
            self._record_skip(tick.request, SKIP_STATES[tick.decision])

    def _record_skip(self, request: JobClaimRequest, state: str) -> None:
        if leads := self._leads(request.election):
            self._event_bus.publish(
                "job-skipped", "a run was skipped", election=request.election, job=request.job, state=state
            )
        if leads or not request.by_hand:
            self.history.record_skip(request, state, leads=leads)

    def _start_run(self, tick: ScheduledRunClaimer) -> None:
        now, term = clock.now_ns(), tick.term
        run = tick.request.run(RunState.RUNNING, term, (now - tick.called_at) // NS_PER_MS)
        self._local_runs[run.nonce] = LocalJobRun(run, tick.called_at, 0, now)
        self._run_cache.add_own(run, tick.called_at)
        self.history.record(run, tick.request.gap_ms)
        self._event_bus.publish(
            "tick-claimed",
            "a scheduled run was claimed",
            election=run.election,
            job=run.job,
            term=term,
            nonce=run.nonce,
        )

    def _report_not_started(self, tick: ScheduledRunClaimer) -> None:
        """Record in Redis and in the job history that a run was missed or its reservation failed.

        Do nothing if this node just left the run to another node, or if the missed run is a false alarm.
        """
        report = tick.report(clock.now_ns())
        if report is None:
            return
        is_followers_miss = report.run.state is RunState.MISSED and not tick.term
        if not (is_followers_miss and self.is_false_miss(tick.request)):
            self.history.record(report.run, report.gap_ms)
            self._report(report, tick.called_at)

    def _report(self, report: ReportRunOutcome, since: Instant) -> asyncio.Event:
        self.history.record(report.run)
        self.ledger.count((report.run,), clock.now_ns())
        if report.run.nonce.startswith(MANUAL_NONCE_PREFIX):  # among the ticks it would suppress the next one
            return self.history.write_now()
        self._run_cache.add_own(report.run, since)
        return self._reports.put(report, since)

    # Runs.

    def start_manual_run(self, request: JobClaimRequest) -> RunRecord:
        """Record that an operator is starting a job manually, and return the new run.

        If the job is already running and may not overlap, return the existing run instead.

        Raises:
            Refused: this node does not lead, or the agent is stopping.
        """
        holder = self._cluster.holder(request.election)
        if holder is None or self._stopping:
            raise Refused(f"{request.node} does not lead {request.election}: run the job on the leader")
        if not request.overlaps:
            if running := self.history.overlapping_run(request, self._cluster.recently_seen()):
                return running.to_record(request.job_key)
            if (claim := self._active_claims.get(request.job_key)) and claim.is_in_flight:
                return claim.request.run(RunState.RUNNING, claim.term)
        run = request.run(RunState.RUNNING, holder.term)
        self._local_runs[run.nonce] = LocalJobRun(run, request.called_at, 0, clock.now_ns())
        self.history.record(run, gap_ms=0)
        self._event_bus.publish(
            "manual-run", "a job was started manually", election=run.election, job=run.job, nonce=run.nonce
        )
        return run

    def connect(self, run: RunRecord) -> Unregister:
        """Record that the process executing a job run has connected to the agent.

        Return a function to call when that process disconnects. Do nothing if the run has already ended: its
        result uses a separate connection and can arrive first.
        """
        now = clock.now_ns()
        if run.nonce not in self._local_runs:
            known = self.history.get((run.job, run.election)).find(run.nonce)
            if known is not None and known.state in END_STATES:
                return lambda: None
        local = self._local_runs.setdefault(run.nonce, LocalJobRun(run, now - run.age_ms * NS_PER_MS, 0, now))
        local.connected += 1
        self._report(ReportRunOutcome(replace(local.run, state=RunState.RUNNING)), local.since)

        def unregister() -> None:
            local.connected -= 1
            local.disconnected_at = clock.now_ns()

        return unregister

    def report_end(self, run: RunRecord) -> asyncio.Event:
        """Report a job run's result; return an event that is set once most Redis servers have stored it."""
        local = self._local_runs.pop(run.nonce, None)
        self._event_bus.publish(
            "job-ended", "a job has ended", job=run.job, state=str(run.state), code=run.code, nonce=run.nonce
        )
        return self._report(
            ReportRunOutcome(run), local.since if local else clock.now_ns() - run.age_ms * NS_PER_MS
        )

    async def _maintain(self) -> None:
        """Periodically reread job runs from Redis; mark those whose process is gone as interrupted."""
        schedule = RunCacheRefreshSchedule(self._quorum.voters)
        while True:
            now, recreated = clock.now_ns(), self._cluster.recreated_records()
            due = schedule.poll(now, self._cluster.responding(), recreated)
            if due.records:
                self.history.request_sync()
            if due.runs:
                replied = await self.refresh()
                schedule.on_refreshed(now, replied, recreated, sum(1 for _ in self._run_cache.all()))
            for local in tuple(self._local_runs.values()):
                if not local.connected and now - local.disconnected_at > RECONNECT_TIMEOUT_NS:
                    del self._local_runs[local.run.nonce]
                    self._interrupt(local.run, local.since, local.disconnected_at)
            if now - self._started_at > RECONNECT_TIMEOUT_NS:
                self._interrupt_orphans(now)
            connected = [local.run for local in self._local_runs.values() if local.connected]
            self._maintainer.maintain(connected, self._liveness)
            await self._heartbeats.sleep(min(RECONNECT_TIMEOUT_NS, self._heartbeats.interval_ns))

    def _interrupt_orphans(self, now: Instant) -> None:
        """Mark job runs as interrupted if their processes did not reconnect after an agent restart.

        Runs that are still being claimed in Redis are skipped, since they may yet start.
        """
        known = self._local_nonces()
        for orphan in self._run_cache.orphaned_runs(self._quorum.node, known, now - RECONNECT_TIMEOUT_NS):
            self._interrupt(orphan.run, orphan.since, self._started_at)

    def _interrupt(self, run: RunRecord, since: Instant, until: Instant) -> None:
        self._maintainer.interrupt((run.job, run.election), run.nonce, (until - since) // NS_PER_MS)
        self._report(ReportRunOutcome(replace(run, state=RunState.INTERRUPTED)), since)

    def _local_nonces(self) -> set[str]:
        return self._local_runs.keys() | {tick.request.nonce for tick in self._claims}

    def _liveness(self) -> JobRunLivenessEvidence:
        nodes = self._cluster.alive(), self._cluster.recently_seen()
        return JobRunLivenessEvidence(
            self._local_nonces(), *nodes, lambda run: self._run_cache.find(run) is not None
        )

    # Queries.

    def running(self, election: str) -> dict[str, str]:
        """Return the names of the election's jobs that are running on this node, by run ID."""
        cached = (known.run for known in self._run_cache.all())
        runs = [run for run in cached if (run.node, run.state) == (self._quorum.node, RunState.RUNNING)]
        runs += [local.run for local in self._local_runs.values()]
        return {run.nonce: run.job for run in runs if run.election == election}

    def starting(self, election: str) -> set[str]:
        """Return the names of the election's jobs that are about to start on this node.

        This covers runs that are still being reserved in Redis. It also covers reserved runs whose
        `leader once` process has not yet connected to the agent to report that the job is running.
        """
        requests = [tick.request for tick in self._claims if tick.is_in_flight]
        runs = [local.run for local in self._local_runs.values() if not local.connected]
        claiming = {request.job for request in requests if request.election == election}
        return claiming | {run.job for run in runs if run.election == election}

    async def refresh(self, job: str = "") -> Collection[str]:
        """Fetch the runs of one job or all jobs from every server; return the servers that replied."""
        workers = self._quorum.workers
        response = await asyncio.gather(*(_fetch_runs(worker, job) for worker in workers.values()))
        results = {name: a.result for name, a in zip(workers, response, strict=True) if a is not None}
        for name, result in results.items():
            self._record_runs(name, result.runs)
        if self._quorum.voters.spare_votes(results) >= 0:
            self._run_cache.forget_missed((run.nonce for a in results.values() for run in a.runs), job)
        if not job:
            self._restore_lost_runs(results.values())
        return results.keys()

    def _restore_lost_runs(self, results: Iterable[RunOperationResult]) -> None:
        """Resend this node's job runs if a Redis server lost them, so that no other node repeats a run."""
        for result in results:
            for known in self._run_cache.runs_to_rewrite(self._quorum.node, result.runs):
                self._reports.put(ReportRunOutcome(known.run), known.since)

    def views(self, only: str = "", limit: int = MAX_STORED_RUNS) -> tuple[JobView, ...]:
        """Return the jobs for display, each with up to `limit` recent runs."""
        return self.ledger.views(self._cluster.alive(), clock.now_ns(), only, limit)


async def _fetch_runs(worker: RedisJobRequestWorker, job: str) -> RedisJobReply | None:
    """Fetch the runs of one job or all jobs from a server; return None on failure or timeout."""
    try:
        async with asyncio.timeout(FETCH_TIMEOUT_S):
            return await worker.request(JobRunsRedisRequest(job, ReadRuns()))
    except TimeoutError:
        return None
