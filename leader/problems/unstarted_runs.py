"""The runs that were claimed but never started their command, and the parents that are the cause."""

from leader.model.cluster_state import ClusterState
from leader.model.gap import MAX_CLOCK_LAG_MS
from leader.model.inventory import CronGuardCommand
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.runs import DISABLED, SKIPPED, RunState, find_parent_key
from leader.model.stop_causes import StopCause

UNSTARTED_CAUSES = (
    StopCause.DEPENDENCY,
    StopCause.WAIT_REFUSED,
    StopCause.CANCELLED,
    StopCause.UNSAVED_START,
)
MAX_CHAIN_LENGTH = 50
"""It bounds the work for one alert."""
NO_SUCCESS = "had not succeeded in time"
PLAIN_PARENT = "is guarded by is-leader, which LEADER_NEEDS does not accept"
PARENT_OUTCOMES: dict[str, str] = {
    DISABLED: "was disabled",
    RunState.FAILED: "had failed",
    RunState.STOPPED: "was stopped",
    RunState.INTERRUPTED: "was interrupted",
    RunState.MISSED: "had missed its run",
}


def is_unstarted(state: ClusterState, job: JobHistory, run: JobHistoryEntry) -> bool:
    """Return whether a claimed run is known not to have started its command, so far or for good."""
    if run.state in (RunState.DONE, RunState.FAILED):
        return False
    # The three records travel separately, and the history outlasts the other two.
    return (
        (run.is_cancelled and not run.is_manual)
        or state.run_ticket(job.key, run).is_waiting
        or state.run_details(job.key, run.nonce).stop_cause in UNSTARTED_CAUSES
    )


def describe_blocking_parent(state: ClusterState, job: JobHistory, run: JobHistoryEntry) -> str:
    """Say which job has kept a run from starting, and what was wrong with it, as in "dump was disabled".

    A parent is a job in the run's `LEADER_NEEDS`, and the run's ticket names the one that has blocked it.
    A parent that did not start either is passed over, so all jobs of a chain name the one that needs repair.
    If `report` needs `load`, which needs `dump`, then `report` too says "dump had failed".
    """
    chain, shown = [job.key[0]], state.job_names.shown
    while (name := state.run_ticket(job.key, run).blocker) and len(chain) <= MAX_CHAIN_LENGTH:
        if name in chain:  # a cycle
            first, last = shown(name), shown(chain[-1])
            return f"{first} needs itself" if first == last else f"{first} and {last} need each other"
        chain.append(name)
        parent = _find_job(state, name, job.key[1])
        if parent is None:
            # `leader jobs` shows short names, but `LEADER_NEEDS` takes only a job's exact name.
            is_short = state.job_names.resolve(name) != name
            return (
                f"LEADER_NEEDS cannot use the short name {name}" if is_short else f"the job {name} is unknown"
            )
        parent_run = _last_run_before(parent, run)
        cause = parent_run and state.run_details(parent.key, parent_run.nonce).stop_cause
        # A removed parent ends the chain, since its removal is what needs repair.
        was_blocked_too = cause == StopCause.DEPENDENCY and not state.is_removed(parent)
        if parent_run is None or not was_blocked_too:
            return f"{shown(name)} {_describe_parent(state, parent, parent_run, run)}"
        job, run = parent, parent_run
    # The ticket that names the blocker is gone, since a job keeps only two; or the chain is too long.
    return f"{shown(chain[-1])} had not started" if len(chain) > 1 else f"a job of LEADER_NEEDS {NO_SUCCESS}"


def _find_job(state: ClusterState, name: str, election: str) -> JobHistory | None:
    """Return the job that a waiting run takes for its parent."""
    key = find_parent_key(name, election, state.lines, state.jobs)
    return state.jobs.get(key) or (JobHistory(key) if key in state.lines else None)


def _last_run_before(parent: JobHistory, child_run: JobHistoryEntry) -> JobHistoryEntry | None:
    runs = (run for run in parent.runs if run.state not in (SKIPPED, RunState.TAKEN))
    return next((run for run in runs if run.started_ms <= child_run.wall_end_ms + MAX_CLOCK_LAG_MS), None)


def _describe_parent(
    state: ClusterState, parent: JobHistory, run: JobHistoryEntry | None, child_run: JobHistoryEntry
) -> str:
    """Say what was wrong with a parent, whose last run before the child gave up was `run`."""
    line = state.lines.get(parent.key)
    if state.is_removed(parent):
        return "is no longer scheduled"
    if line and line.guard == CronGuardCommand.IS_LEADER:
        return PLAIN_PARENT
    if run is None:  # a trimmed history may have lost it
        return NO_SUCCESS if parent.trimmed_ms else "had never run"
    if run.is_cancelled:  # disabling a job also cancels its waiting run
        return "was disabled" if state.disable_of(parent.key, child_run.wall_end_ms) else "was cancelled"
    # A success before the child's call did not count, or the child would have started.
    if run.shown_state == RunState.DONE and run.wall_end_ms < child_run.started_ms:
        return "had only an outdated success"
    return PARENT_OUTCOMES.get(run.state, NO_SUCCESS)
