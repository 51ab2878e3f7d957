"""The runs of `leader once` after their claim: caching them, reporting results and detecting dead clients."""

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import Protocol

from leader.agent.cluster_callbacks import ClusterStateCallbacks
from leader.base import clock
from leader.base.event_bus import AgentEventBus
from leader.base.immutable import immutable
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.base.snapshot import JobView
from leader.claims.gap import MANUAL_NONCE_PREFIX
from leader.claims.run_cache import RunCache
from leader.claims.run_refresh import ChangedRunFetcher, RunCacheRefreshSchedule, RunsByServer
from leader.claims.run_reports import RedisJobRequestWorker, RedisRunReportWriter
from leader.claims.runs import MAX_STORED_RUNS, ReportRunOutcome, RunRecord, RunState
from leader.election.rules.events import NS_PER_MS, Instant
from leader.election.rules.quorum import JointQuorum
from leader.job_history.history import END_STATES
from leader.job_history.maintenance import JobHistoryMaintainer, JobRunLivenessEvidence
from leader.job_history.run_ledger import RecentJobRunStats
from leader.job_history.store import JobHistoryStore
from leader.records.store import SharedRecordStore

RECONNECT_TIMEOUT_NS = 5_000_000_000
"""How long a run's `once` client may take to reconnect before the run counts as interrupted."""

Unregister = Callable[[], None]


@immutable
class JobCoordinatorContext:
    """The job coordinator's node name, Redis workers, quorum, lease duration and shared record store."""

    node: str
    workers: Mapping[str, RedisJobRequestWorker]
    voters: JointQuorum
    lease_ms: int
    records: SharedRecordStore | None = None


@dataclass(slots=True)
class LocalJobRun:
    """A job run on this node, and the connection status of the `leader once` process that executes it."""

    run: RunRecord
    since: Instant
    connected: int
    disconnected_at: Instant


class PendingJobClaims(Protocol):
    """The interface to this node's requests to start a job that are not yet granted or denied."""

    def pending_nonces(self) -> set[str]:
        """Return the IDs of the job runs that this node is still claiming."""

    def on_runs(self, runs: tuple[RunRecord, ...], now: Instant) -> None:
        """Handle job runs that were just received from a Redis server."""


class JobRunTracker:
    """Track the cluster's job runs, and report those of this node to the Redis servers."""

    def __init__(
        self,
        quorum: JobCoordinatorContext,
        cluster: ClusterStateCallbacks,
        claims: PendingJobClaims,
        event_bus: AgentEventBus,
        heartbeats: RedisHeartbeatSchedule,
    ) -> None:
        self.cache = RunCache()
        self.history = JobHistoryStore(quorum.records)
        self.ledger = RecentJobRunStats(self.cache, self.history)
        self._maintainer = JobHistoryMaintainer(self.history, quorum.node, cluster.leads)
        self._quorum = quorum
        self._cluster = cluster
        self._claims = claims
        self._event_bus = event_bus
        self._heartbeats = heartbeats
        self._reports = RedisRunReportWriter(heartbeats.interval_ns, quorum.voters)
        self._fetcher = ChangedRunFetcher(quorum.workers, self.cache, self._merge_stored_runs)
        self._local_runs: dict[str, LocalJobRun] = {}
        self._started_at = clock.now_ns()

    async def run(self) -> None:
        """Run the Redis workers, report delivery and periodic maintenance until cancelled."""
        async with asyncio.TaskGroup() as group:
            for worker in self._quorum.workers.values():
                group.create_task(worker.run(), name=f"jobs {worker.name}")
            group.create_task(self._reports.run(self._quorum.workers), name="reports")
            group.create_task(self._maintain(), name="runs")

    def add_local(self, run: RunRecord, called_at: Instant) -> None:
        """Start tracking a job run that was granted to a process on this node."""
        self._local_runs[run.nonce] = LocalJobRun(run, called_at, 0, clock.now_ns())

    def on_published_run(self, run: RunRecord) -> None:
        """Record a run that a Redis server published."""
        now = clock.now_ns()
        self.cache.on_published(run, now)
        self._claims.on_runs((run,), now)

    def record_runs(self, instance: str, runs: tuple[RunRecord, ...]) -> None:
        """Record the runs in a Redis server's reply."""
        now = clock.now_ns()
        self.cache.on_reply(instance, runs, now)
        self._claims.on_runs(runs, now)

    def report(self, report: ReportRunOutcome, since: Instant) -> asyncio.Event:
        """Send the state of a job run to Redis; return an event that is set once most servers have stored it.

        `since` is the time at which the job was invoked.
        """
        self.history.record(report.run)
        self.ledger.count((report.run,), clock.now_ns())
        if report.run.nonce.startswith(MANUAL_NONCE_PREFIX):  # if cached, it would suppress the next tick
            return self.history.write_now()
        self.cache.add_own(report.run, since)
        return self._reports.put(report, since)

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
        self.report(ReportRunOutcome(replace(local.run, state=RunState.RUNNING)), local.since)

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
        return self.report(
            ReportRunOutcome(run), local.since if local else clock.now_ns() - run.age_ms * NS_PER_MS
        )

    async def _maintain(self) -> None:
        """Periodically reread job runs from Redis; mark those whose process is gone as interrupted."""
        schedule = RunCacheRefreshSchedule(self._quorum.voters)

        def check() -> bool:
            is_due = schedule.is_due(clock.now_ns(), self._cluster.recreated_records())
            if not is_due:
                self._check_runs(clock.now_ns())
            return is_due

        while True:
            now, recreated = clock.now_ns(), self._cluster.recreated_records()
            self.history.request_sync()
            schedule.on_refreshed(now, await self.refresh(), recreated)
            self._check_runs(now)
            await self._heartbeats.poll(min(RECONNECT_TIMEOUT_NS, self._heartbeats.interval_ns), check)

    def _check_runs(self, now: Instant) -> None:
        for local in tuple(self._local_runs.values()):
            if not local.connected and now - local.disconnected_at > RECONNECT_TIMEOUT_NS:
                del self._local_runs[local.run.nonce]
                self._interrupt(local.run, local.since, local.disconnected_at)
        if now - self._started_at > RECONNECT_TIMEOUT_NS:
            self._interrupt_orphans(now)
        connected = [local.run for local in self._local_runs.values() if local.connected]
        self._maintainer.maintain(connected, self._liveness)

    def _interrupt_orphans(self, now: Instant) -> None:
        """Mark job runs as interrupted if their processes did not reconnect after an agent restart.

        Runs that are still being claimed in Redis are skipped, since they may yet start.
        """
        known = self._local_nonces()
        for orphan in self.cache.orphaned_runs(self._quorum.node, known, now - RECONNECT_TIMEOUT_NS):
            self._interrupt(orphan.run, orphan.since, self._started_at)

    def _interrupt(self, run: RunRecord, since: Instant, until: Instant) -> None:
        self._maintainer.interrupt((run.job, run.election), run.nonce, (until - since) // NS_PER_MS)
        self.report(ReportRunOutcome(replace(run, state=RunState.INTERRUPTED)), since)

    def _local_nonces(self) -> set[str]:
        return self._local_runs.keys() | self._claims.pending_nonces()

    def _liveness(self) -> JobRunLivenessEvidence:
        nodes = self._cluster.alive(), self._cluster.recently_seen()
        return JobRunLivenessEvidence(
            self._local_nonces(), *nodes, lambda run: self.cache.find(run) is not None
        )

    # Queries.

    def running(self, election: str) -> dict[str, str]:
        """Return the names of the election's jobs that are running on this node, by run ID."""
        runs = [known.run for known in self.cache.running(self._quorum.node)]
        runs += [local.run for local in self._local_runs.values()]
        return {run.nonce: run.job for run in runs if run.election == election}

    def unconnected(self, election: str) -> set[str]:
        """Return the names of the election's local jobs whose process is not connected to the agent."""
        runs = [local.run for local in self._local_runs.values() if not local.connected]
        return {run.job for run in runs if run.election == election}

    async def refresh(self, job: str = "") -> Collection[str]:
        """Fetch the runs of one job or all jobs from every server; return the servers that replied."""
        return await (self._fetcher.fetch_job(job) if job else self._fetcher.fetch_changed())

    def _merge_stored_runs(self, job: str, stored: RunsByServer) -> bool:
        """Record a job's runs, and return false if a server has lost a run of this node.

        Such a run is sent again, so that no other node repeats it.
        """
        for server, runs in stored.items():
            self.record_runs(server, runs)
        if self._quorum.voters.spare_votes(stored) >= 0:
            self.cache.forget_missed((run.nonce for runs in stored.values() for run in runs), job)
        node = self._quorum.node
        lost = [known for runs in stored.values() for known in self.cache.runs_to_rewrite(node, runs, job)]
        for known in lost:
            self._reports.put(ReportRunOutcome(known.run), known.since)
        return not lost

    def views(self, only: str = "", limit: int = MAX_STORED_RUNS) -> tuple[JobView, ...]:
        """Return the jobs for display, each with up to `limit` recent runs."""
        return self.ledger.views(self._cluster.alive(), clock.now_ns(), only, limit)
