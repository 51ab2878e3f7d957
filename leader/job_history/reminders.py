"""The verdict's reminders of jobs that no longer run. That may be intended, so it is no problem."""

from leader.base.durations import DAY_MS
from leader.base.steps import Steps
from leader.job_history.removed_jobs import RemovedJobs
from leader.job_history.store import JobHistoryStore
from leader.model.job_history import JobHistory
from leader.problems.model import list_names, names_are


def describe_inactive_jobs(
    history: JobHistoryStore, removed_jobs: RemovedJobs, now_ms: int
) -> Steps[list[str]]:
    """Name the jobs that are disabled without an end, and the named jobs that were removed within a day."""
    disabled, removed = set(), set()
    for name, disable in list(history.disables.items()):
        job, _, election = name.partition(":")
        if disable and disable.until_ms is None and (job, election) not in removed_jobs:
            disabled.add(job)
        yield
    for key in removed_jobs.recorded_keys():
        at_ms = removed_jobs.named_removal_ms(key)
        if at_ms is not None and abs(now_ms - at_ms) < DAY_MS and not _was_cleared(history.get(key)):
            removed.add(key[0])
        yield
    if removed:  # a job that has moved to another election is removed only from its old one
        removed -= {job for job, _ in history.crontabs.job_keys()}
    sentences = [f"{names_are(sorted(disabled))} disabled indefinitely"] if disabled else []
    if removed:
        sentences.append(f"{list_names(sorted(removed))} left all crontabs in the last 24 hours")
    return sentences


def _was_cleared(job: JobHistory) -> bool:
    """Return whether `leader job clear` has followed the job's last run."""
    return job.last_clear_ms > max((run.ended_ms for run in job.runs), default=0)
