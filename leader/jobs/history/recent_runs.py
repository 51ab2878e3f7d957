"""The recent runs and their outcomes, for the status and the metrics. No claim depends on them."""

from collections.abc import Collection

from leader.base import clock
from leader.base.fault_log import FaultLog
from leader.base.snapshot import JobView, RunView
from leader.base.steps import Steps, collect
from leader.jobs.history.run_counter import RunOutcomeCounter
from leader.jobs.history.status_builder import displayed_history, run_status
from leader.jobs.history.store import JobHistoryStore
from leader.model.job_history import FAILURE_STATES, JOB_EXPIRY_MS, SKIP_STATES, JobHistory
from leader.model.job_status import JobRunSummary
from leader.model.runs import MAX_STORED_RUNS, JobKey, RunState
from leader.model.view import ClusterView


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
