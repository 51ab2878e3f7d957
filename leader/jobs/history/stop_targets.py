"""The runs to which `leader job stop` applies: the active ones, and one that `LEADER_RERUN` would repeat."""

from leader.base import clock
from leader.jobs.history.records import record_key
from leader.jobs.history.store import JobHistoryStore
from leader.model.job_history import JobHistoryEntry
from leader.model.job_status import JobStatus, StoppedRun
from leader.model.runs import JobKey, RunState


def runs_to_stop(history: JobHistoryStore, job: JobStatus) -> list[StoppedRun]:
    """Return the runs whose outcome a stop would change, newest first."""
    key, running = (job.job, job.election), {run.id for run in job.running}
    return [
        StoppedRun(
            run.nonce,
            run.node,
            run.started_ms,
            is_waiting=history.tickets.get(key, run).is_waiting,
            is_interrupted=run.nonce not in running,
        )
        for index, run in enumerate(history.get(key).runs)
        if run.nonce in running or (index == 0 and _is_rerun_pending(history, key, run))
    ]


def _is_rerun_pending(history: JobHistoryStore, key: JobKey, run: JobHistoryEntry) -> bool:
    """Return whether a job's latest run, which is not shown as running, may yet be repeated."""
    # For a few leases, the run of a dead node is still stored as running.
    if run.state not in (RunState.RUNNING, RunState.INTERRUPTED) or run.is_late or run.is_manual:
        return False
    is_cancelled = (
        run.nonce in history.stop_requests.get(record_key(key), ())
        or history.get(key).last_clear_ms >= run.tick_ms
        or history.disabled_jobs.was_disabled_since(key, run.tick_ms)
    )
    rerun_ms = history.tickets.get(key, run).rerun_ms
    # The line's window may have been extended since the run began.
    window_ms = max([rerun_ms, *(line.catch_up_ms for line in history.crontabs.lines(key) or ())])
    return bool(rerun_ms) and not is_cancelled and clock.wall_ms() < run.tick_ms + window_ms
