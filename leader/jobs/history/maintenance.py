"""Periodic upkeep of the job histories.

It belongs to the agent's core, because vetoes depend on it: it revives a run that was wrongly marked as
interrupted, ends abandoned runs, writes delayed changes, protects histories from eviction, and carries
disables over to edited jobs.
"""

import asyncio
from collections.abc import Callable, Collection

from leader.base import clock
from leader.base.durations import MINUTE_NS, SECOND_NS
from leader.base.fault_log import FaultLog
from leader.base.immutable import immutable
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.election.rules.events import Instant
from leader.jobs.claims.run_tracker import JobRunTracker
from leader.jobs.history.disable_carry_over import DisableCarryOver
from leader.jobs.history.store import JobHistoryStore
from leader.model.job_history import JobHistoryEntry
from leader.model.runs import JobKey, RunRecord, RunState
from leader.model.view import ClusterView

ABANDON_TIMEOUT_NS = 5 * SECOND_NS
"""How long a run must look abandoned: clients reconnect, and nodes register again after an outage."""
LOST_NODE_TIMEOUT_NS = 10 * MINUTE_NS
"""How long a silent node's tickets stay open, and so for how long it keeps a `LEADER_LOCK`."""
PROTECTION_INTERVAL_NS = 10 * MINUTE_NS


@immutable
class JobRunLivenessEvidence:
    """The data for deciding whether job runs are still alive: local run IDs and live nodes."""

    local_nonces: Collection[str]
    alive: Collection[str]
    recently_seen: Collection[str]
    delayed_jobs: Collection[str] = ()
    """The jobs about which a local client's report is waiting for a user or group lookup."""
    silent_for_ns: Callable[[str], int] = lambda _node: 0
    is_run_of_namesake: Callable[[str], bool] = lambda _nonce: False

    def is_orphan(self, job: str, nonce: str) -> bool:
        """Return whether a run under this node's name has no process that an agent knows of."""
        return not (nonce in self.local_nonces or job in self.delayed_jobs or self.is_run_of_namesake(nonce))


class JobHistoryMaintainer:
    """Periodic cleanup of the job histories, which marks abandoned runs as interrupted.

    Each node checks its own runs. The leader also checks the runs of all other nodes.
    """

    def __init__(self, history: JobHistoryStore, node: str, leads: Callable[[str], bool]) -> None:
        self._history = history
        self._node = node
        self._leads = leads
        self._last_seen: dict[str, tuple[Instant, int]] = {}
        """By nonce, when a run last did not look abandoned, and the Unix time when its node was alive."""
        self._orphaned_since: dict[str, Instant] = {}
        """By nonce, since when a ticket of this node has had no guard."""
        self._listed_jobs: frozenset[JobKey] = frozenset()
        self._protected_at = clock.now_ns()
        self._faults = FaultLog("the history of job %s cannot be cleaned up")

    def maintain(
        self, connected: Collection[RunRecord], liveness: Callable[[], JobRunLivenessEvidence]
    ) -> None:
        """Perform one round of job history cleanup.

        Mark runs as interrupted if `liveness()` shows that their process or node is gone. Then write buffered
        changes, and update which histories are protected from eviction.

        `connected` lists the local runs whose process is connected to the agent; these count as running.
        """
        now = clock.now_ns()
        for local in connected:
            with self._faults.contain(local.job):
                self._revive(local)
        if self._history.has_synced and (running := self._history.running()):
            self._interrupt_abandoned(running, liveness(), now)
        self._end_orphaned_tickets(liveness, now)
        with self._faults.contain("*"):
            self._mark_newly_listed_jobs()
        self._history.write_due()
        if self._history.has_synced and now - self._protected_at > PROTECTION_INTERVAL_NS:
            self._protected_at = now
            for key in tuple(self._history.jobs()):
                if self._leads(key[1]):
                    with self._faults.contain(key[0]):
                        self._history.update_protection(key)

    def _mark_newly_listed_jobs(self) -> None:
        """Record that a job is in a crontab, if it has run before a scan found its line.

        A line that is added just before 2:00 can run at 2:00, before a scan has found it. That run is
        recorded as started outside cron. If the run failed and the record stayed uncorrected, removing the
        line from the crontab would never end the job's alert.
        """
        listed = self._history.crontabs.job_keys()
        if listed is self._listed_jobs or not self._history.has_synced:
            return
        for key in listed - self._listed_jobs:
            with self._faults.contain(key[0]):
                history = self._history.get(key)
                if history.runs and not history.was_in_crontab:
                    recorded = (run for run in history.runs if run.is_recorded_by_its_node)
                    self._history.update(history.with_runs(run._replace(in_crontab=True) for run in recorded))
        self._listed_jobs = listed

    def _revive(self, local: RunRecord) -> None:
        """Mark a connected run as running again if it was taken for interrupted, as in a partition."""
        history = self._history.get((local.job, local.election))
        self._history.tickets.reopen(history.key, JobHistoryEntry.from_record(local))
        if (run := history.find(local.nonce)) and run.state == RunState.INTERRUPTED:
            # The longer duration makes this report win against the interruption in every merge.
            revived = run._replace(state=RunState.RUNNING, duration_ms=run.duration_ms + 1)
            self._history.update(history.with_runs((revived,)))

    def _interrupt_abandoned(
        self, running: list[tuple[JobKey, JobHistoryEntry]], liveness: JobRunLivenessEvidence, now: Instant
    ) -> None:
        previous, self._last_seen = self._last_seen, {}
        for key, run in running:
            with self._faults.contain(key[0]):
                seen_at, alive_ms = previous.get(run.nonce, (now, 0))
                if not self._looks_abandoned(key, run, liveness):
                    seen_at, alive_ms = now, clock.wall_ms() if run.node in liveness.alive else alive_ms
                elif now - seen_at > ABANDON_TIMEOUT_NS:
                    self._history.interrupt(key, run.nonce, alive_ms - run.started_ms)
                    continue
                self._last_seen[run.nonce] = seen_at, alive_ms

    def _end_orphaned_tickets(self, liveness: Callable[[], JobRunLivenessEvidence], now: Instant) -> None:
        """End the tickets of the runs that have ended while this agent was down, and those of lost nodes."""
        previous, self._orphaned_since = self._orphaned_since, {}
        runs = list(self._history.tickets.open_runs())
        if not runs:
            return
        evidence = liveness()
        for run in runs:
            if run.node != self._node:
                if run.node not in evidence.alive and evidence.silent_for_ns(run.node) > LOST_NODE_TIMEOUT_NS:
                    with self._faults.contain(run.job):
                        self._history.tickets.end_for_lost_node(run)
            elif evidence.is_orphan(run.job, run.nonce):
                since = self._orphaned_since[run.nonce] = previous.get(run.nonce, now)
                if now - since > ABANDON_TIMEOUT_NS:
                    with self._faults.contain(run.job):
                        self._history.tickets.end(run)

    def _looks_abandoned(self, key: JobKey, run: JobHistoryEntry, liveness: JobRunLivenessEvidence) -> bool:
        if run.node == self._node:
            return liveness.is_orphan(key[0], run.nonce)
        return self._leads(key[1]) and run.node not in liveness.recently_seen


class JobHistoryUpkeep:
    """Run the `JobHistoryMaintainer` with the current state of runs and nodes."""

    def __init__(
        self,
        *,
        node: str,
        history: JobHistoryStore,
        runs: JobRunTracker,
        carry_over: DisableCarryOver,
        cluster: ClusterView,
        heartbeats: RedisHeartbeatSchedule,
    ) -> None:
        self._runs = runs
        self._carry_over = carry_over
        self._cluster = cluster
        self._heartbeats = heartbeats
        self._maintainer = JobHistoryMaintainer(history, node, lambda name: cluster.leading_term(name) > 0)

    async def run(self) -> None:
        """Clean up the histories periodically until cancelled."""
        # With the run tracker's interval, all share one timer and an idle agent wakes only once.
        interval_ns = self._runs.check_interval_ns
        async with asyncio.TaskGroup() as group:
            group.create_task(self._carry_over.run(self._heartbeats, interval_ns), name="disable carry-over")
            await self._heartbeats.poll(interval_ns, self._maintain)

    def _maintain(self) -> None:
        self._maintainer.maintain(self._runs.connected_runs(), self._liveness)

    def _liveness(self) -> JobRunLivenessEvidence:
        return JobRunLivenessEvidence(
            local_nonces=self._runs.local_nonces(),
            alive=self._cluster.alive(),
            recently_seen=self._cluster.recently_seen(),
            delayed_jobs=self._runs.delayed_reports,
            silent_for_ns=self._runs.silent_for_ns,
            is_run_of_namesake=self._runs.is_run_of_namesake,
        )
