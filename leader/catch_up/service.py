"""The agent's side of catching up: keep the evidence current, signal the launcher and check late calls."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from leader.base import clock
from leader.base.capacity import MAX_LINES
from leader.base.fault_log import FaultLog
from leader.base.logs import log
from leader.base.paths import CATCH_UP_SUFFIX
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.catch_up.data_epochs import read_data_epoch
from leader.catch_up.evidence import Candidate, DataEpoch, StartReport, nodes_in_doubt
from leader.catch_up.missed_runs import is_near_clock_change, latest_miss, line_to_start, missed_tick_ms
from leader.catch_up.start_file import StartRecordFile
from leader.claims.cluster_callbacks import ClusterStateCallbacks
from leader.claims.coordinator import JobCoordinator
from leader.claims.gap import DEFAULT_GAP_MS
from leader.claims.runs import JobKey
from leader.claims.tick_claim import JobClaimRequest
from leader.config.model import Config
from leader.inventory.model import NodeCronSnapshot
from leader.job_history.status import MissedRunStatus
from leader.job_history.store import JobHistoryStore
from leader.node.membership import NodeRegistry
from leader.records.store import SharedRecordStore
from leader.records.table import ReplicatedRecordTable
from leader.redis_client.client import RedisServerClient

UPDATE_INTERVAL_NS = 10 * clock.SECOND_NS
LEAVE_TIMEOUT_NS = 10 * clock.MINUTE_NS
"""How long a candidate must be absent, while this node has a majority, before it counts as having left."""
CHECK_TIMEOUT_NS = 30 * clock.SECOND_NS
"""How long a late call waits for an obstacle to end. It covers a restart, a scan or a round of reports."""
SYNC_TIMEOUT_S, RETRY_DELAY_S = 2.0, 1.0
NOT_LEADING = "this node does not lead"
NO_MAJORITY = "no majority of the Redis servers responds"
NOT_MISSED = "it is not the job's latest run, is not recorded as missed, or was cancelled"


class CatchUpService:
    """Finds the missed runs that this node may start late. The launcher starts them."""

    def __init__(  # noqa: PLR0913 - keyword arguments
        self,
        config: Config,
        socket: Path,
        *,
        instances: Sequence[RedisServerClient],
        starts: StartRecordFile,
        reports: ReplicatedRecordTable[StartReport],
        records: SharedRecordStore,
        history: JobHistoryStore,
        jobs: JobCoordinator,
        cluster: ClusterStateCallbacks,
        registry: NodeRegistry,
        inventories: Callable[[], Mapping[str, NodeCronSnapshot]],
    ) -> None:
        self._node, self._quorum = config.node.name, config.quorum
        self._voters = config.quorum.voters()
        self._signal_file = Path(f"{socket}{CATCH_UP_SUFFIX}")
        self._instances = instances
        self._starts = starts
        self._reports = reports
        self._records = records
        self._history = history
        self._jobs = jobs
        self._cluster = cluster
        self._registry = registry
        self._inventories = inventories
        self._faults = FaultLog("job %s cannot be caught up")
        self._epochs: dict[str, DataEpoch] = {}
        self._absent_since: dict[Candidate, int] = {}
        self._logged: set[MissedRunStatus] = set()

    async def run(self, heartbeats: RedisHeartbeatSchedule) -> None:
        """Update the evidence and the launcher's signal until cancelled. An unused feature does no I/O."""
        self.close()  # a killed agent leaves its signal behind
        await self._records.loaded.wait()
        while True:
            await heartbeats.poll(
                UPDATE_INTERVAL_NS, lambda: bool(self._starts.record.last_start_ms or self._catch_up_jobs())
            )
            self._update_record()
            self._epochs = await self._read_epochs()
            self._publish_report()
            self._signal_launcher(self.missed_runs())
            await self._starts.save()

    def close(self) -> None:
        """Withdraw the launcher's signal."""
        with contextlib.suppress(OSError):
            self._signal_file.unlink()

    # The evidence.

    def _catch_up_jobs(self) -> set[JobKey]:
        """Return the jobs that any node may catch up. This node may start them on schedule, with any line."""
        inventories = (node.inventory for node in self._inventories().values())
        return {key for inventory in inventories if inventory for key in inventory.catch_up_jobs}

    def _update_record(self) -> None:
        record, own, now_ms = self._starts.record, self._inventories()[self._node], clock.wall_ms()
        keys = self._catch_up_jobs()
        # Before the first scan no job is listed, and dropping one would forget that it has not started.
        if not own.are_lines_reliable:
            keys.update(record.last_start_ms)
        record = record.with_jobs(sorted(keys), now_ms)
        present = self._present_candidates({election for _, election in keys})
        # Without a majority, this node cannot tell whether the others are gone or it is cut off.
        absent = record.candidates.keys() - present if self._records.has_majority() else set()
        now = clock.now_ns()
        self._absent_since = {candidate: self._absent_since.get(candidate, now) for candidate in absent}
        long_absent = {
            candidate for candidate, at in self._absent_since.items() if now - at > LEAVE_TIMEOUT_NS
        }
        record = record.with_candidates(present, long_absent, now_ms)
        # The inventory forgets a step when the agent restarts.
        self._starts.record = replace(
            record, clock_stepped_ms=own.status.clock_stepped_ms or record.clock_stepped_ms
        )

    def _present_candidates(self, elections: set[str]) -> set[Candidate]:
        """Return the live candidates, and the dead ones in the registry that this node has not noted yet."""
        alive, known = self._cluster.alive(), self._starts.record.candidates
        return {
            (election, node)
            for node, (_, entry) in self._registry.nodes().items()
            for election in elections
            if entry.priorities.get(election) and (node in alive or (election, node) not in known)
        }

    async def _read_epochs(self) -> dict[str, DataEpoch]:
        responding = self._cluster.responding()
        instances = [instance for instance in self._instances if instance.name in responding]
        timeout_ns = self._quorum.held_lease_ms * clock.MILLISECOND_NS // 10
        arguments = self._quorum.generation, self._starts.record.clock_stepped_ms, timeout_ns
        epochs = await asyncio.gather(*(read_data_epoch(instance, *arguments) for instance in instances))
        return {instance.name: epoch for instance, epoch in zip(instances, epochs, strict=True) if epoch}

    def _own_report(self, keys: Sequence[JobKey], epochs: Mapping[str, DataEpoch]) -> StartReport:
        claiming = {key for key in keys if self._jobs.is_claiming(key)}
        return self._starts.record.report(epochs.values(), keys, claiming)

    def _publish_report(self) -> None:
        missed = []
        for key in self._starts.record.last_start_ms:
            with self._faults.contain(key[0]):
                if latest_miss(self._history.get(key)):
                    missed.append(key)
        if missed:
            self._reports.put(self._node, self._own_report(missed[:MAX_LINES], self._epochs))
        elif self._node in self._reports:  # a healthy node needs no record
            self._reports.put(self._node, StartReport())

    # The missed runs.

    def missed_runs(self) -> list[MissedRunStatus]:
        """Return the missed runs of this node's lines that may still start. This uses no I/O."""
        inventory, runs = self._inventories()[self._node].inventory, []
        for key in sorted(inventory.catch_up_jobs if inventory else ()):
            with self._faults.contain(key[0]):
                if run := self._missed_run(key, self._epochs):
                    runs.append(run)
        return runs

    def _missed_run(self, key: JobKey, epochs: Mapping[str, DataEpoch]) -> MissedRunStatus | None:
        nodes, now_ms = self._inventories(), clock.wall_ms()
        own = nodes[self._node]
        lines = own.job_lines(*key) if own.are_lines_reliable else []
        tick_ms = missed_tick_ms(self._history.get(key), lines)
        if tick_ms is None or self._history.cancels_late_run(key, tick_ms, DEFAULT_GAP_MS):
            return None
        line = line_to_start(lines, tick_ms, now_ms)
        if line is None or not line.can_start_late:
            return None
        steps_ms = (
            self._starts.record.clock_stepped_ms,
            *(node.status.clock_stepped_ms for node in nodes.values()),
        )
        if not self._cluster.leads(key[1]):
            obstacle = NOT_LEADING
        elif is_near_clock_change(line, steps_ms, now_ms):
            obstacle = "a clock was changed within three hours, so cron may make up for the run itself"
        else:
            obstacle = self._doubt(key, tick_ms, epochs)
        return MissedRunStatus(*key, tick_ms, line.file, line.user, obstacle)

    def _doubt(self, key: JobKey, tick_ms: int, epochs: Mapping[str, DataEpoch]) -> str:
        if not self._records.has_synced or self._voters.spare_votes(epochs) < 0:
            return NO_MAJORITY
        reports = {**self._reports, self._node: self._own_report([key], epochs)}
        nodes = nodes_in_doubt(key, tick_ms, self._voters, epochs, reports, self._node)
        return (
            f"the Redis servers have lost data, and {', '.join(nodes)} may have started it" if nodes else ""
        )

    def _signal_launcher(self, runs: Sequence[MissedRunStatus]) -> None:
        """Keep the file without which the launcher exits at once, and log why a run must wait."""
        waiting = {run for run in runs if run.obstacle not in ("", NOT_LEADING)}
        for run in waiting - self._logged:
            fields = {"job": run.job, "due": clock.utc_iso(run.tick_ms), "reason": run.obstacle}
            log.warning("a missed run cannot start late yet", extra={"fields": fields})
        self._logged = waiting
        if all(run.obstacle for run in runs):
            self.close()
            return
        with self._faults.contain(runs[0].job), contextlib.suppress(FileExistsError):
            self._signal_file.touch(exist_ok=False)  # an exclusive creation follows no link

    # Late calls.

    async def check_late_run(self, request: JobClaimRequest) -> int | str:
        """Return the term in which a late call may claim its run, or the reason why it may not."""
        deadline = clock.now_ns() + CHECK_TIMEOUT_NS
        while True:
            result = await self._check_once(request)
            if isinstance(result, int) or result == NOT_MISSED or clock.now_ns() >= deadline:
                return result
            # The launcher tries each run only once, so a brief obstacle must not make the check fail.
            await asyncio.sleep(RETRY_DELAY_S)

    async def _check_once(self, request: JobClaimRequest) -> int | str:
        # The term comes first: all other leaders' starts then precede the following reads.
        holder = self._cluster.holder(request.election)
        if holder is None:
            return NOT_LEADING
        self._records.request_sync()
        if not await self._records.wait_replicated(SYNC_TIMEOUT_S):
            return NO_MAJORITY
        replied = await self._jobs.runs.refresh(request.job)
        # The epochs come last, so that they reveal any loss before the runs were read.
        epochs = {server: epoch for server, epoch in (await self._read_epochs()).items() if server in replied}
        # During a scan no run is listed, which must not be mistaken for a cancelled run.
        if not self._inventories()[self._node].are_lines_reliable:
            return "this node's crontabs have not been scanned"
        run = self._missed_run(request.job_key, epochs)
        if run is None or run.tick_ms != request.tick_ms:
            return NOT_MISSED
        return run.obstacle or holder.term
