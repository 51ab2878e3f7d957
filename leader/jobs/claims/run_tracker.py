"""The runs of `leader once` after their claim: caching them, reporting results and detecting dead clients."""

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from typing import Protocol

from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.durations import MILLISECOND_NS
from leader.base.event_bus import AgentEventBus
from leader.base.fault_log import FaultLog
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.election.rules.events import Instant
from leader.election.rules.quorum import JointQuorum
from leader.jobs.claims.cluster_interface import ClaimClusterView
from leader.jobs.claims.history_interface import RunHistory
from leader.jobs.claims.node_returns import NodeReturnTracker
from leader.jobs.claims.run_cache import RunCache
from leader.jobs.claims.run_refresh import ChangedRunFetcher, RunCacheRefreshSchedule, RunsByServer
from leader.jobs.claims.run_reports import RedisJobRequestWorker, RedisRunReportWriter
from leader.jobs.claims.runs import ReportRunOutcome
from leader.model.faults import NO_FAULT, FaultText
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.runs import ENDED, FINISHED_STATES, RunRecord, RunState, shown_state

RECONNECT_TIMEOUT_NS = 5_000_000_000
"""How long a run's `once` client may take to reconnect before the run counts as interrupted."""

type Unregister = Callable[[], None]
type RunListener = Callable[[tuple[RunRecord, ...], Instant], None]


@dataclass(slots=True)
class LocalJobRun:
    """A job run on this node, and the connection status of the `leader once` process that executes it."""

    run: RunRecord
    since: Instant
    connected: int
    disconnected_at: Instant
    exceeded_limit: int | None = None
    """The connection limit at which the process was last refused. It then polls instead; see `on_poll`."""

    @property
    def is_connected(self) -> bool:
        """Whether the process has a connection, or polls because none is free."""
        return self.connected > 0 or self.exceeded_limit is not None


class PendingJobClaims(Protocol):
    """The interface to this node's requests to start a job that are not yet granted or denied."""

    def pending_nonces(self) -> set[str]:
        """Return the IDs of the job runs that this node is still claiming."""

    def on_runs(self, runs: tuple[RunRecord, ...], now: Instant) -> None:
        """Handle job runs that were just received from a Redis server."""


class JobRunTracker:
    """Track the cluster's job runs, and report those of this node to the Redis servers."""

    def __init__(  # noqa: PLR0913 - keyword arguments
        self,
        *,
        node: str,
        workers: Mapping[str, RedisJobRequestWorker],
        voters: JointQuorum,
        history: RunHistory,
        cluster: ClaimClusterView,
        claims: PendingJobClaims,
        event_bus: AgentEventBus,
        heartbeats: RedisHeartbeatSchedule,
    ) -> None:
        self.cache = RunCache()
        self.run_listeners: list[RunListener] = []
        """Callbacks for the runs that this node reports or receives. No claim depends on them."""
        self.check_interval_ns = min(RECONNECT_TIMEOUT_NS, heartbeats.interval_ns)
        self._node = node
        self._workers = workers
        self._voters = voters
        self._history = history
        self._cluster = cluster
        self._claims = claims
        self._event_bus = event_bus
        self._heartbeats = heartbeats
        self._listener_faults = FaultLog("a run of job %s may be missing from the metrics or the run log")
        self._reports = RedisRunReportWriter(heartbeats.interval_ns, voters)
        timeout_ns = 3 * heartbeats.interval_ns // 10  # a tenth of the lease
        self._fetcher = ChangedRunFetcher(node, workers, self.cache, self._merge_stored_runs, timeout_ns)
        self._local_runs: dict[str, LocalJobRun] = {}
        self.delayed_reports: dict[str, Instant] = {}
        """By job name, when a client's request was last known to be delayed."""
        self._started_at = clock.now_ns()
        # One interval each to notice the node's return, for its own check, and for its report to arrive.
        self._returns = NodeReturnTracker(self._started_at, RECONNECT_TIMEOUT_NS + 3 * self.check_interval_ns)

    async def run(self) -> None:
        """Run the Redis workers, report delivery and periodic maintenance until cancelled."""
        async with asyncio.TaskGroup() as group:
            for worker in self._workers.values():
                group.create_task(worker.run(), name=f"jobs {worker.name}")
            group.create_task(self._reports.run(self._workers), name="reports")
            group.create_task(self._refresh_periodically(), name="run refresh")
            group.create_task(self._heartbeats.poll(self.check_interval_ns, self._check_runs), name="runs")

    def add_local(self, run: RunRecord, called_at: Instant) -> None:
        """Start tracking a job run that was granted to a process on this node."""
        self._local_runs[run.nonce] = LocalJobRun(run, called_at, connected=0, disconnected_at=clock.now_ns())

    def on_published_run(self, run: RunRecord) -> None:
        """Record a run that a Redis server published."""
        now = clock.now_ns()
        self.cache.on_published(run, now)
        self._claims.on_runs((run,), now)
        self._notify_listeners((run,), now)

    def record_runs(self, instance: str, runs: tuple[RunRecord, ...]) -> None:
        """Pass the runs that the Redis server `instance` returned to the cache, claims and listeners."""
        now = clock.now_ns()
        self.cache.on_reply(instance, runs, now)
        self._claims.on_runs(runs, now)
        self._notify_listeners(runs, now)

    def _notify_listeners(self, runs: tuple[RunRecord, ...], now: Instant) -> None:
        """Pass runs of one job to the listeners."""
        if not runs:
            return
        for listener in self.run_listeners:
            # An exception would lose the reply that a claim waits for, or the report of a result.
            with self._listener_faults.contain(runs[0].job):
                listener(runs, now)

    def report(self, report: ReportRunOutcome, since: Instant) -> asyncio.Event:
        """Send the state of a job run to Redis; return an event that is set once most servers have stored it.

        `since` is the time at which the job was invoked.
        """
        self._history.record(report.run)
        self._notify_listeners((report.run,), clock.now_ns())
        # A manual run stays out of the cache and the servers' runs, where it would suppress the next tick.
        if report.run.nonce.startswith(MANUAL_NONCE_PREFIX):
            return self._history.write_now()
        self.cache.add_own(report.run, since)
        return self._reports.put(report, since)

    def connect(self, run: RunRecord) -> Unregister:
        """Record that the process executing a job run has connected to the agent.

        Return a function to call when that process disconnects. Do nothing if the run has already ended: its
        result uses a separate connection and can arrive first.
        """
        local = self._track(run)
        if local is None:
            return lambda: None
        local.connected += 1
        local.exceeded_limit = None
        self._report_running(local)

        def unregister() -> None:
            local.connected -= 1
            local.disconnected_at = clock.now_ns()

        return unregister

    def on_poll(self, run: RunRecord, limit: int) -> None:
        """Record that the process executing a job run was refused, because all `limit` connections are used.

        The process retries every second. Each attempt shows that it is alive, so the run is not interrupted.
        """
        if (local := self._track(run)) is None:
            return
        # Only the first attempt is reported, or each would cost a write on every server.
        if local.exceeded_limit is None:
            self._report_running(local)
        local.exceeded_limit, local.disconnected_at = limit, clock.now_ns()

    def on_delayed_report(self, job: str) -> None:
        """Give a job's runs more time before they count as interrupted, since a client's request is to come.

        It may be a report that waits for the lookup of its user or group. A run that counted as interrupted
        in the meantime could be rerun while it is still running.
        """
        self.delayed_reports[job] = clock.now_ns()

    def _track(self, run: RunRecord) -> LocalJobRun | None:
        """Return the tracked run of a process that has contacted the agent, or None if the run has ended."""
        if run.nonce not in self._local_runs:
            known = self._history.find_run((run.job, run.election), run.nonce)
            # Tracking a finished run would report it as interrupted once its process has exited.
            if known is not None and known.state in FINISHED_STATES:
                return None
            # The run was granted before this agent started, or its process reconnects late.
            self.add_local(run, clock.now_ns() - run.age_ms * MILLISECOND_NS)
        return self._local_runs[run.nonce]

    def _report_running(self, local: LocalJobRun) -> None:
        self.report(ReportRunOutcome(replace(local.run, state=RunState.RUNNING)), local.since)

    def report_end(self, run: RunRecord, *, is_logged_by_caller: bool = False) -> asyncio.Event:
        """Report a job run's result; return an event that is set once most Redis servers have stored it."""
        local = self._local_runs.pop(run.nonce, None)
        # A guard repeats its report until a majority has stored it, but the run has ended only once.
        known = None if local else self._history.find_run((run.job, run.election), run.nonce)
        if known is None or known.state != run.state:
            state = shown_state(run.nonce, run.state, is_code_known=run.is_code_known)
            self._event_bus.publish(
                "job-ended",
                "a job has ended",
                level=logging.DEBUG if is_logged_by_caller else logging.INFO,
                job=run.job,
                state=state,
                **({} if state == ENDED else {"code": run.code}),
                nonce=run.nonce,
            )
        return self.report(
            ReportRunOutcome(run), local.since if local else clock.now_ns() - run.age_ms * MILLISECOND_NS
        )

    async def _refresh_periodically(self) -> None:
        schedule = RunCacheRefreshSchedule(self._workers, self._heartbeats.interval_ns)

        def is_due() -> bool:
            return schedule.is_due(
                clock.now_ns(), self._cluster.recreated_records(), self._cluster.responding()
            )

        while True:
            schedule.on_started(clock.now_ns(), self._cluster.recreated_records())
            self._history.request_sync()
            replied = await self.refresh()
            schedule.on_finished(clock.now_ns(), replied)
            self._check_runs()  # the refresh may have revealed an orphaned run
            await self._heartbeats.poll(self.check_interval_ns, is_due)

    def sample_returned_nodes(self) -> Mapping[str, Instant]:
        """Return the nodes that may yet report a run as interrupted, with the last time they were absent."""
        has_majority = self._voters.spare_votes(self._cluster.responding()) >= 0
        return self._returns.sample(self._cluster.alive(), clock.now_ns(), has_majority=has_majority)

    def silent_for_ns(self, node: str) -> int:
        """Return for how long this agent has seen a node absent, while it could have heard from it."""
        self.sample_returned_nodes()
        return self._returns.silent_for_ns(node)

    def _check_runs(self) -> None:
        """Mark the runs whose process is gone as interrupted."""
        now = clock.now_ns()
        self.sample_returned_nodes()
        self.delayed_reports = {
            job: seen_at
            for job, seen_at in self.delayed_reports.items()
            if now - seen_at <= RECONNECT_TIMEOUT_NS
        }
        for local in tuple(self._local_runs.values()):
            # A guard that was killed never reconnects. One that polls renews `disconnected_at` each second.
            is_gone = not local.connected and now - local.disconnected_at > RECONNECT_TIMEOUT_NS
            # The guard may have reconnected, but its request still waits for the lookup of its user.
            if is_gone and local.run.job not in self.delayed_reports:
                del self._local_runs[local.run.nonce]
                self._interrupt(local.run, local.since, local.disconnected_at)
        # After a restart, running jobs need time to reconnect. A run that is wrongly marked as interrupted
        # could be rerun while it is still running.
        if now - self._started_at > RECONNECT_TIMEOUT_NS:
            self._interrupt_orphans(now)
        # Vetoes rely on saved runs, so writing them must not depend on the upkeep of the histories.
        self._history.write_due()

    def _interrupt_orphans(self, now: Instant) -> None:
        """Mark job runs as interrupted if their processes did not reconnect after an agent restart.

        Runs that are still being claimed in Redis are skipped, since they may yet start.
        """
        known = self.local_nonces()
        for orphan in self.cache.orphaned_runs(self._node, known, now - RECONNECT_TIMEOUT_NS):
            if orphan.run.job not in self.delayed_reports and not self.is_run_of_namesake(orphan.run.nonce):
                self._interrupt(orphan.run, orphan.since, self._started_at)

    def _interrupt(self, run: RunRecord, since: Instant, until: Instant) -> None:
        self._history.interrupt((run.job, run.election), run.nonce, (until - since) // MILLISECOND_NS)
        self.report(ReportRunOutcome(replace(run, state=RunState.INTERRUPTED)), since)

    # Queries.

    def local_nonces(self) -> set[str]:
        """Return the IDs of the runs that this node is tracking or still claiming."""
        return self._local_runs.keys() | self._claims.pending_nonces()

    def is_run_of_namesake(self, nonce: str) -> bool:
        """Return whether a run under this node's name belongs to another agent with the same name."""
        return self._cluster.is_run_of_namesake(nonce)

    def connected_runs(self) -> list[RunRecord]:
        """Return the local runs whose process is connected to the agent."""
        return [local.run for local in self._local_runs.values() if local.is_connected]

    def unconnected_nonces(self) -> set[str]:
        """Return the IDs of the local runs whose process is not connected to the agent."""
        return {nonce for nonce, local in self._local_runs.items() if not local.is_connected}

    def connection_limit_warning(self) -> FaultText:
        """Return a warning if local runs have found no free connection."""
        limits = [run.exceeded_limit for run in self._local_runs.values() if run.exceeded_limit is not None]
        if not limits:
            return NO_FAULT
        advice = "run fewer jobs at once" if limits[0] >= MAX_JOBS else "raise the agent's open-file limit"
        return FaultText(
            f"the running jobs on {self._node} exceed its limit of {limits[0]} connections, "
            f"so {len(limits)} of them must poll the agent",
            advice=advice,
        )

    def running(self, election: str) -> list[RunRecord]:
        """Return the election's runs that are active on this node."""
        cached = (known.run for known in self.cache.running(self._node))
        runs = {run.nonce: run for run in cached if not self.is_run_of_namesake(run.nonce)}
        runs |= {nonce: local.run for nonce, local in self._local_runs.items()}
        return [run for run in runs.values() if run.election == election]

    def unconnected(self, election: str) -> set[str]:
        """Return the names of the election's local jobs whose process is not connected to the agent."""
        runs = [local.run for local in self._local_runs.values() if not local.is_connected]
        return {run.job for run in runs if run.election == election}

    async def refresh(self, job: str = "", *, is_time_limited: bool = False) -> Collection[str]:
        """Fetch the runs of one job or all jobs from every server; return the servers that replied.

        All jobs can take long on a slow link. With `is_time_limited`, the rest is left to the next refresh.
        """
        if job:
            return await self._fetcher.fetch_job(job)
        return await self._fetcher.fetch_changed(is_time_limited=is_time_limited)

    def _merge_stored_runs(self, job: str, stored: RunsByServer, unchanged: Collection[str]) -> None:
        for server, runs in stored.items():
            self.record_runs(server, runs)
        # A minority may never have received a missed run, so its silence does not show a deletion.
        # Neither does the silence of a majority, if an unchanged server may still have the run.
        if self._voters.spare_votes(stored) >= 0 and not unchanged:
            self.cache.forget_missed((run.nonce for runs in stored.values() for run in runs), job)
