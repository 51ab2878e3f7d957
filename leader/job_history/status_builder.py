"""Construction of job status from histories and crontab lines.

All displays of runs, as tables or as JSON, come from `displayed_history`, so they cannot disagree.

This module is separate from `status.py`, so that commands which only display jobs start faster.
"""

from collections.abc import Collection, Iterable
from dataclasses import replace

from leader.claims.runs import FINISHED_STATES, MAX_STORED_RUNS, JobKey, RunState
from leader.inventory.model import GuardedCrontabLine, NodeCronSnapshot
from leader.job_history.history import JobHistory, JobHistoryEntry
from leader.job_history.status import JobCrontabLineView, JobRunSummary, JobStatus


def run_status(run: JobHistoryEntry) -> JobRunSummary:
    """Convert a job history entry to the form used in status output."""
    duration_ms, code = (run.duration_ms, run.code) if run.state in FINISHED_STATES else (None, None)
    return JobRunSummary(
        run.nonce, run.state, run.node, run.term, run.started_ms, duration_ms, code, run.is_manual
    )


def displayed_history(
    history: JobHistory, alive: Collection[str] | None
) -> tuple[JobHistory, list[JobHistoryEntry]]:
    """Return the history as displays show it, and its runs without the claims that lost to another run.

    An unfinished run is shown as interrupted if its node is not in `alive`. `alive` is None without a
    majority, because this node then cannot tell whether the others are dead or it is cut off.
    """
    if alive is not None:
        history = history.with_lost_runs_interrupted(alive)
    return history, [run for run in history.runs if run.state != RunState.TAKEN]


def job_status(history: JobHistory, alive: Collection[str] | None, *, with_runs: bool) -> JobStatus:
    """Summarize a job's history for `/v1/job-status` and the tables. `with_runs` adds the list of runs."""
    history, runs = displayed_history(history, alive)
    result = next((run for run in runs if run.state in FINISHED_STATES), None)
    success = history.last_success
    return JobStatus(
        *history.key,
        failure=run_status(history.failure) if history.failure else None,
        cleared_ms=history.cleared_ms or None,
        running=tuple(map(run_status, history.running)),
        last_result=run_status(result) if result else None,
        last_call_ms=next((run.tick_ms for run in runs if not run.is_manual), None),
        last_success_ms=success.wall_end_ms if success else None,
        longest_success_ms=history.longest_success_ms if success else None,
        skips_in_a_row=history.skips_in_a_row,
        skipped_total=history.skipped_total,
        recent=tuple(run.state for run in runs[:MAX_STORED_RUNS]),
        runs=tuple(map(run_status, runs)) if with_runs else (),
    )


def lines_by_job(
    nodes: Iterable[NodeCronSnapshot], now_ms: int
) -> dict[JobKey, tuple[JobCrontabLineView, ...]]:
    """Group the crontab lines of all nodes by job, listing a line that several nodes share only once."""
    by_inventory: dict[object, tuple[tuple[GuardedCrontabLine, ...], list[str]]] = {}
    for node in nodes:
        if node.inventory is not None:
            identity = node.status.digest or id(node.inventory)
            lines = node.inventory.lines + node.inventory.refused_lines
            by_inventory.setdefault(identity, (lines, []))[1].append(node.node)
    jobs: dict[JobKey, dict[JobCrontabLineView, list[str]]] = {}
    for lines, names in by_inventory.values():
        for line in lines:
            source = line.file, line.number, line.user, line.guard, line.schedule.text, line.zone.name
            status = JobCrontabLineView(*source, line.may_claim, line.next_run_ms(now_ms), ())
            jobs.setdefault((line.job, line.election), {}).setdefault(status, []).extend(names)
    return {
        key: tuple(replace(line, nodes=tuple(sorted(set(names)))) for line, names in statuses.items())
        for key, statuses in jobs.items()
    }
