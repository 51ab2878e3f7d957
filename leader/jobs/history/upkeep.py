"""The task that cleans up the job histories periodically.

It belongs to the agent's core, because vetoes depend on it: it revives a run that was wrongly marked as
interrupted, ends abandoned runs, writes delayed changes, protects histories from eviction, and carries
disables over to edited jobs.
"""

import asyncio

from leader.base.scheduling import RedisHeartbeatSchedule
from leader.jobs.claims.run_tracker import JobRunTracker
from leader.jobs.history.disable_carry_over import DisableCarryOver
from leader.jobs.history.maintenance import JobHistoryMaintainer, JobRunLivenessEvidence
from leader.jobs.history.store import JobHistoryStore
from leader.model.view import ClusterView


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
