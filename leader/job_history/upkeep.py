"""The part of the job history that no claim depends on: periodic cleanup, and recent runs for display.

The claims know nothing of it. It has its own task, `run`, and its own listener on runs, `on_runs`.
"""

from collections import Counter
from collections.abc import Mapping

from leader.base import clock
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.base.snapshot import JobView
from leader.claims.cluster_callbacks import ClusterStateCallbacks
from leader.claims.run_tracker import JobRunTracker
from leader.claims.runs import MAX_STORED_RUNS, RunRecord, RunState
from leader.election.rules.events import Instant
from leader.job_history.maintenance import JobHistoryMaintainer, JobRunLivenessEvidence
from leader.job_history.run_ledger import RecentJobRunStats
from leader.job_history.store import JobHistoryStore


class JobHistoryUpkeep:
    """Clean up the job histories, count the outcomes of runs, and list recent runs for display."""

    def __init__(
        self,
        *,
        node: str,
        history: JobHistoryStore,
        runs: JobRunTracker,
        cluster: ClusterStateCallbacks,
        heartbeats: RedisHeartbeatSchedule,
    ) -> None:
        self._runs = runs
        self._cluster = cluster
        self._heartbeats = heartbeats
        self._maintainer = JobHistoryMaintainer(history, node, cluster.leads)
        self._ledger = RecentJobRunStats(runs.cache, history)

    async def run(self) -> None:
        """Clean up the histories periodically until cancelled. It may be called again after a failure."""
        # With the run tracker's interval, both share one timer and an idle agent wakes only once.
        await self._heartbeats.poll(self._runs.check_interval_ns, self._maintain)

    def on_runs(self, runs: tuple[RunRecord, ...], now: Instant) -> None:
        """Count the outcomes of runs that this node has reported or received."""
        self._ledger.count(runs, now)

    @property
    def counts(self) -> Mapping[str, Counter[RunState]]:
        """The outcomes of runs since the agent started, by job name."""
        return self._ledger.counts

    def views(self, only: str = "", limit: int = MAX_STORED_RUNS) -> tuple[JobView, ...]:
        """Return all jobs, or those named `only`, for display, each with up to `limit` recent runs."""
        return self._ledger.views(self._cluster.alive(), clock.now_ns(), only, limit)

    def _maintain(self) -> None:
        self._maintainer.maintain(self._runs.connected_runs(), self._liveness)

    def _liveness(self) -> JobRunLivenessEvidence:
        return JobRunLivenessEvidence(
            local_nonces=self._runs.local_nonces(),
            alive=self._cluster.alive(),
            recently_seen=self._cluster.recently_seen(),
            is_cached=lambda run: self._runs.cache.find(run) is not None,
        )
