"""The recent runs and their outcomes, for the status and the metrics. No claim depends on them."""

from collections import Counter
from collections.abc import Callable, Mapping

from leader.base import clock
from leader.base.snapshot import JobView
from leader.claims.run_cache import RunCache
from leader.claims.runs import MAX_STORED_RUNS, RunRecord, RunState
from leader.election.rules.events import Instant
from leader.job_history.run_ledger import RecentJobRunStats
from leader.job_history.store import JobHistoryStore


class RecentRunDisplay:
    """Count the outcomes of runs, and list recent runs. `alive` returns the names of the live nodes."""

    def __init__(
        self, cache: RunCache, history: JobHistoryStore, alive: Callable[[], frozenset[str]]
    ) -> None:
        self._alive = alive
        self._ledger = RecentJobRunStats(cache, history)

    def on_runs(self, runs: tuple[RunRecord, ...], now: Instant) -> None:
        """Count the outcomes of runs that this node has reported or received."""
        self._ledger.count(runs, now)

    @property
    def counts(self) -> Mapping[str, Counter[RunState]]:
        """The outcomes of runs since this object was created, by job name."""
        return self._ledger.counts

    def views(self, only: str = "", limit: int = MAX_STORED_RUNS) -> tuple[JobView, ...]:
        """Return all jobs, or those named `only`, for display, each with up to `limit` recent runs."""
        return self._ledger.views(self._alive(), clock.now_ns(), only, limit)
