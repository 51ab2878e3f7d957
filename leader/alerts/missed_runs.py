"""Comparison of the schedules with the job histories, to find runs that no node called.

While a crontab is rolled out, a run can be due on a follower but not on the leader. It is not missed if the
leader ran its own version of the line, or if the line is gone by the end of the drift period.
"""

from collections.abc import Callable, Sequence
from functools import cache, partial
from typing import NamedTuple

from leader.alerts.cluster_state import ClusterState
from leader.base.capacity import MAX_JOBS, MAX_LINES
from leader.claims.gap import DEFAULT_GAP_MS
from leader.claims.runs import MAX_STORED_RUNS, JobKey, RunState
from leader.inventory.model import GuardedCrontabLine, NodeCronSnapshot
from leader.inventory.schedule import DAY_MS, HOUR_MS, MINUTE_MS, YEAR_MS, Schedule, TimeZone
from leader.job_history.history import JOB_EXPIRY_MS, JobHistory, JobHistoryEntry

CALL_TIMEOUT_MS = 2 * MINUTE_MS
DRIFT_MINUTES = 10
DRIFT_PERIOD_MS = DRIFT_MINUTES * MINUTE_MS
SEARCH_SPANS_MS = (10 * MINUTE_MS, HOUR_MS, DAY_MS, JOB_EXPIRY_MS, YEAR_MS)
"""After an outage, the search for a line's last runs widens in these steps, which bounds its cost."""


class DueRun(NamedTuple):
    """A job and a time at which cron should definitely have started it on some node."""

    job: str
    due_ms: int


class MissedRunCheckpoint(NamedTuple):
    """The progress of the search for missed job runs in one election.

    Runs scheduled up to the Unix time `checked_ms` have been checked. The runs in `deferred` seem missed, but
    the cause may be a crontab change that has not reached all nodes. They will be checked again.
    """

    checked_ms: int
    deferred: tuple[DueRun, ...] = ()


def check_schedule(
    state: ClusterState, election: str, checkpoint: MissedRunCheckpoint
) -> tuple[list[DueRun], MissedRunCheckpoint]:
    """Return the runs that were missed since a checkpoint, and the next checkpoint.

    While nothing is due, the checkpoint advances only hourly, so that an idle cluster writes little.
    """
    until_ms = state.now_ms - CALL_TIMEOUT_MS
    nodes = [node for node in state.candidates(election) if node.has_lines(election)]
    nodes = nodes or list(state.inventories.values())  # all nodes with the crontab may have died
    if not any(node.are_lines_reliable for node in nodes):
        return [], checkpoint  # advancing it during a rescan would skip runs for good
    due = _surely_due(nodes, election, checkpoint.checked_ms, until_ms)
    missed, deferred, deferred_jobs = [], list[DueRun](), set[str]()
    runs = dict.fromkeys((*checkpoint.deferred, *due))
    since_ms = min((run.due_ms for run in runs), default=until_ms)
    # Searching all histories for each run would block the event loop when thousands are missed together.
    unlisted_calls = cache(partial(_unlisted_calls, state, election, since_ms))
    for run in runs:
        with state.isolate_job((run.job, election)):
            sources = due.get(run) or _find_sources(nodes, election, run)
            if (
                not sources
                or _is_accounted_for(state, run, sources)
                or _has_other_version_run(state, run, sources, unlisted_calls)
            ):
                continue
            is_rollout = run not in due or _leader_has_other_lines(state, run, sources)
            if not is_rollout or state.now_ms - run.due_ms >= DRIFT_PERIOD_MS:
                missed.append(run)
            # A run that does not fit is not known to be missed. One run per job is enough for its alert.
            elif len(deferred) < (MAX_LINES if run.job in deferred_jobs else MAX_JOBS):
                deferred.append(run)
                deferred_jobs.add(run.job)
    is_idle = not due and abs(until_ms - checkpoint.checked_ms) < HOUR_MS
    return missed, MissedRunCheckpoint(checkpoint.checked_ms if is_idle else until_ms, tuple(deferred))


Sources = dict[str, GuardedCrontabLine]
"""The line that makes a run due, by node."""


def search_start_ms(schedule: Schedule, zone: TimeZone, after_ms: int, until_ms: int) -> int | None:
    """Return the time from which to look for missed runs, or None if the schedule had no run due.

    The search goes back only as many runs as a job's history can store.
    """
    times: list[int] = []
    for span_ms in SEARCH_SPANS_MS:
        times = list(schedule.due_times(zone, max(after_ms, until_ms - span_ms), until_ms))
        if len(times) >= MAX_STORED_RUNS or until_ms - span_ms <= after_ms:
            break
    return times[-MAX_STORED_RUNS:][0] - 1 if times else None


def _surely_due(
    nodes: Sequence[NodeCronSnapshot], election: str, after_ms: int, until_ms: int
) -> dict[DueRun, Sources]:
    search_start = cache(partial(search_start_ms, after_ms=after_ms, until_ms=until_ms))
    due: dict[DueRun, Sources] = {}
    due_lines: dict[int, list[tuple[GuardedCrontabLine, int]]] = {}
    for node in nodes:
        if id(node.inventory) not in due_lines:
            lines = node.possibly_due_lines(election, after_ms, until_ms)
            starts = ((line, search_start(line.schedule, line.zone)) for line in lines)
            due_lines[id(node.inventory)] = [(line, start) for line, start in starts if start is not None]
        for line, start_ms in due_lines[id(node.inventory)]:
            for due_ms in node.surely_due_times(line, start_ms, until_ms):
                due.setdefault(DueRun(line.job, due_ms), {})[node.node] = line
    return due


def _find_sources(nodes: Sequence[NodeCronSnapshot], election: str, run: DueRun) -> Sources:
    """Return, by node name, the crontab line whose job and schedule match `run`.

    A line also counts if it was added after the run was due.
    """
    return {
        node.node: line
        for node in nodes
        for line in node.job_lines(run.job, election)
        if any(line.due_times(run.due_ms - 1, run.due_ms))
    }


def _is_call_for(call: JobHistoryEntry, line: GuardedCrontabLine, due_ms: int) -> bool:
    """Return whether the history entry `call` counts as the run that a crontab line had due at `due_ms`.

    An entry from shortly before `due_ms` also counts, because the minimum gap between two runs would have
    kept the job from starting again.
    """
    if call.is_manual or not -max(call.gap_ms, DEFAULT_GAP_MS) < call.tick_ms - due_ms < CALL_TIMEOUT_MS:
        return False
    return not any(line.due_times(due_ms, call.tick_ms))


def _is_accounted_for(state: ClusterState, run: DueRun, sources: Sources) -> bool:
    """Return whether there is a reason not to report a scheduled run as missed.

    Any of these reasons is enough:

    - The run is in the job's history.
    - The job was disabled at the time.
    - The history no longer reaches back that far.
    - An earlier run was still active, so cron or an older agent may have skipped this one silently.
    """
    line = next(iter(sources.values()))
    key = run.job, line.election
    job, disable = state.jobs.get(key) or JobHistory(key), state.disables.get(key)
    if disable is not None and disable.since_ms <= run.due_ms and disable.applies_at(run.due_ms):
        return True
    if any(_is_call_for(call, line, run.due_ms) for call in job.runs):
        return True
    if not job.covers(run.due_ms, state.now_ms):
        return True
    return any(_may_skip_silently(state, call, run.due_ms) for call in job.runs)


def _may_skip_silently(state: ClusterState, call: JobHistoryEntry, due_ms: int) -> bool:
    """Return whether the run due at `due_ms` may have been skipped without leaving a record.

    Some cron daemons and older agents do that while an earlier run (`call`) is still active.
    """
    if call.tick_ms > due_ms or (call.state != RunState.RUNNING and call.wall_end_ms < due_ms):
        return False
    inventory = state.inventories.get(call.node, NodeCronSnapshot(call.node)).inventory
    return inventory is None or inventory.skips_running_lines


def _has_other_version_run(
    state: ClusterState, run: DueRun, sources: Sources, unlisted_calls: Callable[[str], list[JobHistoryEntry]]
) -> bool:
    """Return whether `run` only seems missed because the nodes have different versions of the crontab.

    That is the case if a node with another version ran the job at another time or under another name.
    `sources` maps node names to the crontab lines that scheduled `run`. `unlisted_calls` returns the calls of
    the jobs that a node's crontabs lack.
    """
    name, line = next(iter(sources.items()))
    for call in unlisted_calls(name):
        if call.node not in sources and _is_call_for(call, line, run.due_ms):
            return True
    # An incomplete scan is enough: the node's own call shows that it has another version of the line.
    others = {node.node for node in state.inventories.values() if node.are_lines_reliable} - sources.keys()
    job = state.jobs.get((run.job, line.election))
    calls = filter(_is_cron_call, job.runs if job else ())
    is_near = any(call.node in others and abs(call.tick_ms - run.due_ms) < DRIFT_PERIOD_MS for call in calls)
    return is_near and _leader_has_other_lines(state, run, sources)


def _unlisted_calls(state: ClusterState, election: str, since_ms: int, node: str) -> list[JobHistoryEntry]:
    """Return the calls of jobs that `node` has no line for, if they may count for a run from `since_ms`."""
    return [
        call
        for key, history in state.jobs.items()
        if key[1] == election and not state.inventories[node].job_lines(*key)
        for call in history.runs
        if _is_cron_call(call) and call.tick_ms + max(call.gap_ms, DEFAULT_GAP_MS) > since_ms
    ]


def _is_cron_call(call: JobHistoryEntry) -> bool:
    return call.in_crontab and call.state != RunState.MISSED and not call.is_manual


def _leader_has_other_lines(state: ClusterState, run: DueRun, sources: Sources) -> bool:
    election = next(iter(sources.values())).election
    leadership = state.leadership_at(election, run.due_ms)
    leader = state.inventories.get(leadership.node) if leadership else None
    if leader is None or leader.node in sources:
        return False
    # A leader that has died since is no source, although it had the same line.
    lines = leader.job_lines(run.job, election)
    if any(any(leader.surely_due_times(line, run.due_ms - 1, run.due_ms)) for line in lines):
        return False
    return bool(leader.has_lines(election)) or abs(leader.status.changed_ms - run.due_ms) < DRIFT_PERIOD_MS


def is_false_miss(
    key: JobKey, called_ms: int, own: NodeCronSnapshot, leader: NodeCronSnapshot | None
) -> bool:
    """Return whether reporting a run as missed would be a false alarm.

    The job `key` was invoked on this node at `called_ms`, but the leader did not start it. That is expected
    if the job was not due then, or if a crontab change has reached only one of the two nodes. `own` and
    `leader` hold their crontabs.

    A run that really was due is still reported when `check_schedule` compares schedules with job histories.
    """
    job, election = key
    lines = own.job_lines(job, election)
    # This needs a complete scan, because a line that was not understood may call the same job.
    if lines and own.is_known and all(_is_surely_not_due(own, line, called_ms) for line in lines):
        return True
    if leader is None or leader.node == own.node or not leader.has_lines(election):
        return False
    if not lines:  # the line may have been replaced while the call waited
        is_replaced = own.status.changed_ms > called_ms - MINUTE_MS and bool(own.has_lines(election))
        return is_replaced and not leader.job_lines(job, election)
    if called_ms - max(own.status.changed_ms, leader.status.changed_ms) >= DRIFT_PERIOD_MS:
        return False
    settled = {
        line.key
        for line in leader.job_lines(job, election)
        if leader.installed_ms.get(line.key, leader.status.changed_ms) <= called_ms - MINUTE_MS
    }
    return any(line.key not in settled for line in lines)


def _is_surely_not_due(node: NodeCronSnapshot, line: GuardedCrontabLine, called_ms: int) -> bool:
    is_near_step = not node.status.periods_without_clock_step(called_ms - 1, called_ms)
    if is_near_step or line.is_near_offset_change(called_ms):
        return False  # cron may be making up for a run
    return line.is_predictable and not any(line.due_times(called_ms - DEFAULT_GAP_MS, called_ms))
