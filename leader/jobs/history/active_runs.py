"""The runs for which `leader job disable --all --wait` waits, and those to which `leader job stop` applies.

Both include some runs that are recorded as interrupted. A stop cancels the rerun of such a run. And a command
continues while its agent is down or cut off: node a is running a backup when its agent crashes. After a few
leases, the other nodes mark the run as interrupted, although the backup is still writing. If only running
runs counted, `--wait` would return at that point. So an interrupted run counts too, until its own node has
had the time to confirm the end.
"""

from collections.abc import Callable, Collection

from leader.base import clock
from leader.base.durations import MINUTE_MS, MINUTE_NS
from leader.base.steps import Steps
from leader.jobs.history.records import record_key
from leader.jobs.history.store import JobHistoryStore
from leader.model.cluster_state import ClusterState
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import ActiveRun, JobStatus, StoppedRun
from leader.model.known_candidates import MAX_CANDIDATES
from leader.model.runs import JobKey, RunState

MAX_SILENCE_NS = 10 * MINUTE_NS
END_MARGIN_MS = MINUTE_MS
"""Allows for the difference between clocks when a run's end is compared with its node's last heartbeat."""


def find_active_runs(
    state: ClusterState, returned_nodes: Collection[str], silent_for_ns: Callable[[str], int]
) -> Steps[list[ActiveRun]]:
    """Return the runs that may be active. `returned_nodes` are alive again, but may not have reported yet."""
    # A node whose agent was stopped leaves the registry, but stays a known candidate until it is forgotten.
    members = {node.name for node in state.view.nodes}.union(*state.known_candidates.values())
    if any(len(nodes) >= MAX_CANDIDATES for nodes in state.known_candidates.values()):
        members.update(state.last_seen_ms_ago)  # a full list may lack a node that was never forgotten
    silent = {node for node in members if node not in state.alive and silent_for_ns(node) < MAX_SILENCE_NS}

    def is_active(job: JobHistory, run: JobHistoryEntry) -> bool:
        if run.state == RunState.INTERRUPTED and state.run_ticket(job.key, run).has_ended:
            return False
        if run.node in silent:
            seen_ms_ago = state.last_seen_ms_ago.get(run.node)
            return _may_outlast_agent(job, run, 0 if seen_ms_ago is None else state.now_ms - seen_ms_ago)
        if run.state == RunState.RUNNING:
            return run.node in state.alive
        return run.node in returned_nodes and run.ended_ms >= job.last_clear_ms

    found: list[ActiveRun] = []
    for key in sorted(state.jobs):
        job = state.jobs[key]
        unfinished = (run for run in job.runs if run.state in (RunState.RUNNING, RunState.INTERRUPTED))
        found += (ActiveRun(*key, run.node, run.node in silent) for run in unfinished if is_active(job, run))
        yield
    return found


def _may_outlast_agent(job: JobHistory, run: JobHistoryEntry, last_seen_ms: int) -> bool:
    """Return whether a run was active when its node fell silent, and was not cleared since."""
    if run.state == RunState.RUNNING:
        return job.last_clear_ms <= max(run.ended_ms, last_seen_ms)
    # Without a duration, the time of the interruption is unknown.
    has_ended_before = run.duration_ms > 0 and run.wall_end_ms < last_seen_ms - END_MARGIN_MS
    return not has_ended_before and job.last_clear_ms <= run.ended_ms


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
