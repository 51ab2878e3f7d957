"""The verdict's reminders of jobs that no longer run. That may be intended, so it is no problem."""

from leader.base.durations import DAY_MS
from leader.base.plurals import list_names, names_are
from leader.base.sanitize import name_argument
from leader.base.steps import Steps
from leader.jobs.history.removed_jobs import RemovedJobs
from leader.jobs.history.store import JobHistoryStore
from leader.model.job_history import JobHistory
from leader.model.job_names import EXACT_NAMES, JobNames
from leader.model.job_status import ALL_JOBS_MARK, JobDisableRecord
from leader.model.mutes import format_remaining


def describe_inactive_jobs(
    history: JobHistoryStore, removed_jobs: RemovedJobs, now_ms: int, names: JobNames = EXACT_NAMES
) -> Steps[list[str]]:
    """Describe `disable --all`, the disables without an end, and the named jobs removed within a day."""
    disabled, exempt, removed = set(), set(), set()
    switch = history.disabled_jobs.switch_at(now_ms)
    for name, disable in list(history.disables.items()):
        job, _, election = name.partition(":")
        if switch and (disable is None or disable.is_for_all_jobs):
            if history.disabled_jobs.is_exempt(name, switch):
                exempt.add(names.shown(job))
        elif disable and disable.until_ms is None and (job, election) not in removed_jobs:
            disabled.add(names.shown(job))
        yield
    for key in removed_jobs.recorded_keys():
        at_ms = removed_jobs.named_removal_ms(key)
        if at_ms is not None and abs(now_ms - at_ms) < DAY_MS and not _was_cleared(history.get(key)):
            removed.add(key[0])
        yield
    if removed:  # a job that has moved to another election is removed only from its old one
        removed -= {job for job, _ in history.crontabs.job_keys()}
    asking = names.all_shown(history.crontabs.is_leader_jobs()) if switch else []
    sentences = [_describe_switch(switch, sorted(exempt), asking, now_ms)] if switch else []
    if disabled:
        sentences.append(f"{names_are(sorted(disabled))} disabled until {_command('enable', disabled)}")
    if removed:
        ending = f"shown for a day, or until {_command('clear', removed)}"
        sentences.append(f"{list_names(sorted(removed))} left all crontabs ({ending})")
    return sentences


def _command(action: str, jobs: set[str]) -> str:
    """Return the command that ends a reminder. It takes one job, so several get a placeholder."""
    return f"`leader job {action} {name_argument(*jobs) if len(jobs) == 1 else 'NAME'}`"


def _describe_switch(switch: JobDisableRecord, exempt: list[str], asking: list[str], now_ms: int) -> str:
    exceptions = [list_names(exempt)] if exempt else []
    if asking:
        exceptions.append(f"the is-leader lines that only ask who leads ({list_names(asking)})")
    jobs = f"all jobs except {' and '.join(exceptions)}" if exceptions else "all jobs"
    period = "until `leader job enable --all`"
    if switch.until_ms is not None:
        period = f"for {format_remaining(switch.until_ms - now_ms)}"
    reason = f": {switch.reason}" if switch.reason else ""
    return f"{jobs} are disabled {period} ({switch.user.removesuffix(ALL_JOBS_MARK)}{reason})"


def _was_cleared(job: JobHistory) -> bool:
    """Return whether `leader job clear` has followed the job's last run."""
    return job.last_clear_ms > max((run.ended_ms for run in job.runs), default=0)
