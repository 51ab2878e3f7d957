"""The recent runs and their outcomes, for the status and the metrics. No claim depends on them."""

import asyncio
from collections import Counter, OrderedDict
from collections.abc import Callable, Collection, Iterable

from leader.base import clock
from leader.base.capacity import MAX_JOBS
from leader.base.durations import MILLISECOND_NS
from leader.base.fault_log import FaultLog
from leader.base.snapshot import JobView, RunView
from leader.base.steps import Steps, collect
from leader.election.rules.events import Instant
from leader.jobs.claims.run_cache import MAX_CACHED_RUNS
from leader.jobs.history.status_builder import displayed_history, run_status
from leader.jobs.history.store import JobHistoryStore
from leader.model.job_history import FAILURE_STATES, JOB_EXPIRY_MS, SKIP_STATES, JobHistory, JobHistoryEntry
from leader.model.job_status import JobRunSummary
from leader.model.runs import ENDED, MAX_STORED_RUNS, JobKey, RunRecord, RunState, shown_state
from leader.model.stop_causes import CANCELLED_WAIT_CODE
from leader.model.view import ClusterView

COUNTED_STATES = (*(state for state in RunState if state not in (RunState.RUNNING, RunState.TAKEN)), ENDED)
FACTS_DELAY_S = 2
"""Only the history tells another node's success from an ended run, and it arrives a little later."""
MAX_COUNTED_RUNS = MAX_JOBS * (MAX_CACHED_RUNS + MAX_STORED_RUNS)
"""As many runs as a full cache contains: the starts and the missed runs of every job."""


class RecentRunDisplay:
    """Count the outcomes of runs, and list recent runs."""

    def __init__(self, history: JobHistoryStore, cluster: ClusterView) -> None:
        self._history = history
        self._cluster = cluster
        self.counter = RunOutcomeCounter(history.find_run)
        """Counts the outcomes of runs that this node has reported or received, by job name."""
        self._faults = FaultLog("the runs of job %s cannot be displayed")

    def views(self, only: str = "", limit: int = MAX_STORED_RUNS) -> Steps[list[JobView]]:
        """Return all jobs, or those named `only`, sorted by name, each with up to `limit` scheduled runs."""
        now_ms = clock.wall_ms()
        alive = self._cluster.alive() if self._history.has_majority() else None

        def view_of(key: JobKey) -> JobView | None:
            with self._faults.contain(key[0]):
                history = self._history.get(key)
                if not history.is_expired(now_ms) or self._history.crontabs.is_in_crontab(key):
                    return _job_view(history, alive, now_ms, limit)
            return None

        return collect(view_of, sorted(key for key in self._history.jobs() if only in ("", key[0])))


def _job_view(history: JobHistory, alive: Collection[str] | None, now_ms: int, limit: int) -> JobView | None:
    """Summarize a job's history for `/v1/jobs`, with up to `limit` runs; return None if it has none.

    That format has no place for skipped and manual runs.
    """
    _, runs = displayed_history(history, alive)
    runs = [run for run in runs if not (run.is_manual or run.state in SKIP_STATES)][:MAX_STORED_RUNS]
    if not runs:
        return None
    states = [run.state for run in runs]
    last = next((run.state for run in runs if run.state != RunState.RUNNING and not run.is_cancelled), None)
    return JobView(
        *history.key,
        missed=states.count(RunState.MISSED),
        interrupted=states.count(RunState.INTERRUPTED),
        runs=tuple(_run_view(run_status(run), now_ms) for run in runs[:limit]),
        in_trouble=last in FAILURE_STATES and now_ms - runs[0].tick_ms < JOB_EXPIRY_MS,
    )


def _run_view(run: JobRunSummary, now_ms: int) -> RunView:
    ms_ago = max(0, now_ms - run.started_ms)  # another node's clock may be ahead
    tick = clock.utc_iso(run.started_ms)
    return RunView(tick, run.state, run.node, run.term, ms_ago, run.duration_ms, run.code)


class RunOutcomeCounter:
    """Counts the outcomes of the runs on all nodes, each once."""

    def __init__(self, find_run: Callable[[JobKey, str], JobHistoryEntry | None] = lambda *_: None) -> None:
        self._find_run = find_run
        self._started_at = clock.now_ns()
        self._counted_ranks = OrderedDict[str, int]()
        """The highest state rank of each run, least recently seen first.

        It is separate from the cache, because a server may return runs that the cache has evicted.
        """
        self.counts: dict[str, Counter[str]] = {}
        """Outcomes since startup, by job. The oldest jobs are evicted if there are too many."""

    def count(self, runs: Iterable[RunRecord], now: Instant) -> None:
        """Count each new outcome once, skipping runs from before this agent started."""
        for run in runs:
            if run.job not in self.counts:
                self.counts[run.job] = Counter(dict.fromkeys(COUNTED_STATES, 0))
            if len(self.counts) > MAX_JOBS:
                del self.counts[next(iter(self.counts))]
            counted_rank = self._counted_ranks.pop(run.nonce, None)
            self._counted_ranks[run.nonce] = max(counted_rank or 0, run.state.rank)
            if len(self._counted_ranks) > MAX_COUNTED_RUNS:
                self._counted_ranks.popitem(last=False)
            is_new = counted_rank is None or counted_rank < run.state.rank
            is_recent = counted_rank is not None or now - run.age_ms * MILLISECOND_NS >= self._started_at
            # Like a skipped run, a cancelled wait has no outcome.
            is_cancelled = run.state is RunState.STOPPED and run.code == CANCELLED_WAIT_CODE
            if run.state in COUNTED_STATES and is_new and is_recent and not is_cancelled:
                if shown_state(run.nonce, run.state, is_code_known=run.is_code_known) == ENDED:
                    asyncio.get_running_loop().call_later(FACTS_DELAY_S, self._count_ended, run)
                else:
                    self.counts[run.job][run.state] += 1

    def _count_ended(self, run: RunRecord) -> None:
        recorded = self._find_run((run.job, run.election), run.nonce)
        self.counts.get(run.job, Counter())[recorded.shown_state if recorded else ENDED] += 1
