"""Job operations for API clients: status, manual runs, stop, disable, enable, clear and output."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from leader.base import clock
from leader.base.event_bus import AgentEventBus
from leader.base.fault_log import FaultLog
from leader.base.sanitize import printable
from leader.claims.coordinator import JobCoordinator
from leader.claims.runs import JobKey, RunRecord
from leader.claims.tick_claim import JobClaimRequest
from leader.config.model import Config
from leader.errors import Refused
from leader.inventory.model import CronGuardCommand, NodeCronSnapshot
from leader.job_history.history import FAILURE_STATES, JobHistoryEntry
from leader.job_history.older_agents import OlderAgents
from leader.job_history.records import OUTPUT_SCHEMA, FailedRunOutput, record_key
from leader.job_history.removed_jobs import REMOVAL_SCHEMA, RemovedJobs
from leader.job_history.run_control import JobRunControl
from leader.job_history.status import (
    JobCrontabLineView,
    JobDisableRecord,
    JobOutputView,
    JobStatus,
    JobStatusReport,
    escape_output,
)
from leader.job_history.status_builder import job_status, lines_by_job, run_status
from leader.job_history.store import JobHistoryStore
from leader.node.membership import NodeRegistry
from leader.node.registry_entry import JOB_STOP
from leader.records.store import LOADING_MESSAGE, SharedRecordStore
from leader.server.peers import PeerCredentials, control_denial_reason, user_name

JOB_CONTROL_FEATURE = "job-control"
MAX_USER_CHARS = 256
WRITE_TIMEOUT_S = 2.0
CLOSE_TIMEOUT_S = 0.5
JOBS_PER_SLICE = 50


class JobManagementService:
    """Serve API requests to list, run, stop, disable, enable and clear jobs, and to read their output."""

    def __init__(  # noqa: PLR0913 - keyword arguments
        self,
        config: Config,
        *,
        jobs: JobCoordinator,
        history: JobHistoryStore,
        records: SharedRecordStore,
        registry: NodeRegistry,
        event_bus: AgentEventBus,
        alive: Callable[[], frozenset[str]],
        inventories: Callable[[], Mapping[str, NodeCronSnapshot]],
    ) -> None:
        self.history = history
        self.history.is_in_crontab = self._is_in_crontab
        self.history.may_be_due = self._may_be_due
        self.removed_jobs = RemovedJobs(records.table(REMOVAL_SCHEMA))
        self.run_control = JobRunControl(history, records)
        self._config = config
        self._keeps_output = config.jobs.keep_output
        self._node = config.node.name
        self._jobs = jobs
        self._records = records
        self._registry = registry
        self._event_bus = event_bus
        self._alive = alive
        self._inventories = inventories
        self._faults = FaultLog("the status of job %s cannot be displayed")
        self._outputs = records.table(OUTPUT_SCHEMA)
        self._lines: dict[JobKey, tuple[JobCrontabLineView, ...]] = {}
        self._crontab_jobs: frozenset[JobKey] | None = None
        self._lines_minute: int | None = None
        """The minute for which the next runs in `_lines` were computed; None after a crontab changed."""

    def on_inventory_change(self) -> None:
        """Invalidate the cached crontab lines."""
        self._lines_minute = self._crontab_jobs = None

    async def close(self) -> None:
        """Save the latest runs before the agent exits."""
        self.history.write_due(everything=True)
        await self._records.wait_saved(CLOSE_TIMEOUT_S)

    # Status.

    async def wait_synced(self) -> None:
        """Wait briefly until an agent that has just started knows the cluster's jobs."""
        await self.history.wait_synced()

    def report(self, only: str = "") -> JobStatusReport:
        """Return the status of all jobs, sorted by name, from memory.

        If `only` is given, return just the jobs with that name, and include their runs.
        """
        now_ms = clock.wall_ms()
        return self._report_of(self._statuses(only, now_ms), now_ms)

    async def report_in_slices(self, only: str = "") -> JobStatusReport:
        """Return `report(only)`, and let the event loop run meanwhile, so that renewals are not delayed."""
        now_ms, jobs = clock.wall_ms(), []
        for status in self._statuses(only, now_ms):
            jobs.append(status)
            if len(jobs) % JOBS_PER_SLICE == 0:
                await asyncio.sleep(0)
        return self._report_of(jobs, now_ms)

    def _report_of(self, jobs: Iterable[JobStatus], now_ms: int) -> JobStatusReport:
        problems = self._outdated_nodes(), self._records.problem, self.limit_warning()
        return JobStatusReport(self._node, now_ms, tuple(jobs), self._records.has_synced, *problems)

    def _statuses(self, only: str, now_ms: int) -> Iterator[JobStatus]:
        alive = self._alive() if self.history.has_majority() else None
        keys = self.history.jobs() | self._current_lines().keys()
        all_known = all(node.is_known for node in self._inventories().values())
        for key in sorted(key for key in keys if only in ("", key[0])):
            status = None
            with self._faults.contain(key[0]):
                status = self._status(
                    key, alive, now_ms, are_inventories_known=all_known, with_runs=bool(only)
                )
            if status is not None:
                yield status

    def _status(
        self,
        key: JobKey,
        alive: frozenset[str] | None,
        now_ms: int,
        *,
        are_inventories_known: bool,
        with_runs: bool,
    ) -> JobStatus | None:
        """Return a job's status, or None if the job has expired."""
        history, lines = self.history.get(key), self._lines.get(key, ())
        disable = self.history.disable_of(key, now_ms)
        is_absence_known = are_inventories_known or key in self.removed_jobs
        may_be_scheduled = bool(lines) or (history.was_in_crontab and not is_absence_known)
        if not (may_be_scheduled or disable) and history.is_expired(now_ms):
            return None
        return replace(
            job_status(history, alive, with_runs=with_runs),
            lines=lines,
            next_run_ms=min((line.next_run_ms for line in lines if line.next_run_ms), default=None),
            removed=history.was_in_crontab and not may_be_scheduled,
            disabled=disable,
            has_output=record_key(key) in self._outputs,
        )

    def _current_lines(self) -> Mapping[JobKey, tuple[JobCrontabLineView, ...]]:
        now_ms = clock.wall_ms()
        if self._lines_minute != now_ms // clock.MINUTE_MS:
            nodes = sorted(self._inventories().values(), key=lambda n: (n.node != self._node, n.node))
            self._lines, self._lines_minute = lines_by_job(nodes, now_ms), now_ms // clock.MINUTE_MS
        return self._lines

    def _is_in_crontab(self, key: JobKey) -> bool:
        """Return whether the job is in any node's crontab. A cache keeps this from delaying job starts."""
        if self._crontab_jobs is None:
            inventories = {id(node.inventory): node.inventory for node in self._inventories().values()}
            lines = (line for inventory in inventories.values() if inventory for line in inventory.lines)
            self._crontab_jobs = frozenset((line.job, line.election) for line in lines)
        return key in self._crontab_jobs

    def _may_be_due(self, key: JobKey, after_ms: int, until_ms: int) -> bool:
        """Return False only if this node's lines certainly had no run due in (`after_ms`, `until_ms`]."""
        own = self._inventories().get(self._node)
        lines = own.job_lines(*key) if own and own.are_lines_reliable else []
        return not lines or any(
            not line.is_predictable or any(line.due_times(after_ms, until_ms)) for line in lines
        )

    def _outdated_nodes(self, feature: str = JOB_CONTROL_FEATURE) -> tuple[str, ...]:
        alive, nodes = self._alive() - {self._node}, self._registry.nodes()
        return tuple(sorted(node for node in alive if feature not in nodes[node][1].features))

    def limit_warning(self) -> str:
        """Return a warning if the jobs are near or past a limit, or else an empty string."""
        older_nodes = OlderAgents(self._node, self._registry, self._alive).names()
        return self.history.limit_warning(older_nodes) or self._jobs.runs.connection_limit_warning()

    # Changes.

    async def disable(
        self, jobs: Sequence[JobStatus], reason: str, for_ms: int | None, peer: PeerCredentials
    ) -> str:
        """Disable the jobs' scheduled runs on all nodes, for `for_ms` or indefinitely if it is None.

        Return a warning if the change could not be stored, or else "".
        """
        _require_once(jobs, "be disabled")
        await self._sync()
        self._require_current_nodes("would still run a disabled job")
        now_ms = clock.wall_ms()
        disable = JobDisableRecord(
            now_ms, now_ms + for_ms if for_ms else None, reason, _user(peer), self._node
        )
        for job in jobs:
            self._set_disable(job, disable)
            self._publish("job-disabled", "a job was disabled", job, peer)
        return await self._commit()

    async def enable(self, jobs: Sequence[JobStatus], peer: PeerCredentials) -> str:
        """Let disabled jobs run on schedule again; return a warning if storing the change fails."""
        await self._sync()
        for job in jobs:
            self._set_disable(job, None)
            self._publish("job-enabled", "a job was enabled", job, peer)
        return await self._commit()

    async def clear(self, jobs: Sequence[JobStatus], peer: PeerCredentials) -> str:
        """Acknowledge the jobs' past failures, so that the jobs are no longer reported as failing.

        Return a warning if the change could not be stored, or else "".
        """
        await self._sync()
        for job in jobs:
            history, now_ms = self.history.get((job.job, job.election)), clock.wall_ms()
            self.history.update(replace(history, cleared_ms=history.next_order_ms(now_ms, now_ms)))
            self._publish("job-cleared", "a job's alert was cleared", job, peer)
        return await self._commit()

    async def stop(self, jobs: Sequence[JobStatus], peer: PeerCredentials) -> str:
        """Ask the guards of the jobs' running runs to stop them, without waiting for that.

        Return a warning if the request could not be stored, or else "".
        """
        _require_once(jobs, "be stopped")
        nodes = {run.node for job in jobs for run in job.running}
        # A request for this node's own runs needs no Redis server, so it also works during an outage.
        if nodes != {self._node}:
            await self._sync()
        current = self.report(jobs[0].job).jobs
        running = [job for job in current if job.running and job.election in {j.election for j in jobs}]
        nodes = {run.node for job in running for run in job.running}
        if outdated := sorted(nodes.intersection(self._outdated_nodes(JOB_STOP))):
            raise Refused(
                f"the older version of leader on {', '.join(outdated)} cannot stop a run: kill it there"
            )
        for job in running:
            self.run_control.request_stop((job.job, job.election), (run.id for run in job.running))
            self._publish("job-stop-requested", "a job was asked to stop", job, peer)
        return await self._commit()

    async def start_manual_run(self, request: JobClaimRequest, *, force: bool) -> RunRecord:
        """Record that an operator is starting a job manually, and return the new run.

        If the job is already running and may not overlap, return the existing run instead. With `force`,
        neither the leadership nor a majority is needed.

        Raises:
            Refused: the run may not start on this node.
        """
        if force:
            return await self._start_forced_run(request)
        try:
            await self._sync()
            self._require_current_nodes("cannot see a manual run")
            run = self._jobs.start_manual_run(request)
        except Refused as error:
            raise Refused(f"{error}; to run it here anyway, add --force") from None
        self.history.write_due()
        await self._records.wait_replicated(WRITE_TIMEOUT_S)
        return run

    async def _start_forced_run(self, request: JobClaimRequest) -> RunRecord:
        # A partly loaded history may lack a run that is still active on this node.
        if not self.history.is_loaded:
            raise Refused(f"{LOADING_MESSAGE}, so nothing was done: try again")
        run = self._jobs.start_manual_run(request, force=True)
        self.history.write_due()
        # Without a majority, only this node's disk remembers the run until the Redis servers are back.
        await self._records.wait_saved(WRITE_TIMEOUT_S)
        return run

    def _set_disable(self, job: JobStatus, disable: JobDisableRecord | None) -> None:
        self.history.disables.put(record_key((job.job, job.election)), disable)
        self.history.update_protection((job.job, job.election))

    def _require_current_nodes(self, consequence: str) -> None:
        if outdated := self._outdated_nodes():
            raise Refused(f"the older version of leader on {', '.join(outdated)} {consequence}: upgrade it")

    async def _sync(self) -> None:
        """Fetch the latest job records from a majority of the Redis servers before changing them.

        The change then gets a higher version than the stored records, even if the nodes' clocks differ.

        Raises:
            Refused: the records are still loading, or no majority responded in time.
        """
        self._records.request_sync()
        if not await self._records.wait_replicated(WRITE_TIMEOUT_S):
            if not self.history.is_loaded:
                raise Refused(f"{LOADING_MESSAGE}, so nothing was done: try again")
            raise Refused("no majority of the Redis servers responds, so nothing was done: see leader status")

    async def _commit(self) -> str:
        """Wait until the latest change to a job is stored; return a warning if storing it fails."""
        self.history.write_due()
        is_replicated, _ = await asyncio.gather(
            self._records.wait_replicated(WRITE_TIMEOUT_S), self._records.wait_saved(WRITE_TIMEOUT_S)
        )
        if is_replicated:
            return self._records.problem
        return "no majority of the Redis servers confirmed the change: other nodes get it when they respond"

    def _publish(self, event: str, message: str, job: JobStatus, peer: PeerCredentials) -> None:
        self._event_bus.publish(
            event, message, job=job.job, election=job.election, uid=peer.uid, pid=peer.pid
        )

    # Output.

    def store_output(self, run: RunRecord, data: bytes, peer: PeerCredentials, *, truncated: bool) -> None:
        """Save a failed job run's output, unless saving is disabled or newer output is already stored."""
        if not self._keeps_output or run.state not in FAILURE_STATES:
            return
        key = run.job, run.election
        entry = self.history.get(key).find(run.nonce) or JobHistoryEntry.from_record(run)
        stored = self._outputs.get(record_key(key))
        if stored is None or stored.run.ended_ms <= entry.ended_ms:
            self._outputs.put(record_key(key), FailedRunOutput(entry, _user(peer), truncated, data))

    def output(self, jobs: Sequence[JobStatus], peer: PeerCredentials) -> JobOutputView:
        """Return the most recent output that was saved from a failed run of any of these jobs.

        Raises:
            Refused: no output is stored.
            PermissionError: the client (`peer`) is neither the job's user nor allowed to control the agent.
        """
        keys = [(job.job, job.election) for job in jobs if job.has_output]
        if not keys:
            _require_once(jobs, "keep its output")
            reason = "only failed runs of leader once or leader-once keep it"
            remedy = "run `leader config set jobs.keep_output true` on every node"
            advice = reason if self._keeps_output else remedy
            raise Refused(f"no output of {jobs[0].job} is stored: {advice}")
        key = max(keys, key=lambda key: self._outputs[record_key(key)].run.ended_ms)
        output = self._outputs[record_key(key)]
        denial = control_denial_reason(peer, self._config.api.group)
        if denial and _user(peer) != output.user:
            raise PermissionError(f"{key[0]} ran as {output.user}, so {denial}")
        failures = (run for run in self.history.get(key).runs if run.state in FAILURE_STATES)
        is_last = all(run.ended_ms <= output.run.ended_ms for run in failures)
        return JobOutputView(
            *key, run_status(output.run), is_last, output.truncated, escape_output(output.data)
        )


def _user(peer: PeerCredentials) -> str:
    """Return a client's user name, which unlike its ID is the same on all nodes."""
    return printable(user_name(peer.uid), MAX_USER_CHARS)


def _require_once(jobs: Sequence[JobStatus], action: str) -> None:
    if all(job.lines and all(line.guard == CronGuardCommand.IS_LEADER for line in job.lines) for job in jobs):
        raise Refused(
            f"{jobs[0].job} is guarded by is-leader, so it cannot {action}: use leader once or leader-once"
        )
