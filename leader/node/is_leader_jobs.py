"""Find the running jobs of `is-leader` lines, for which `leader pause --drain` waits.

`leader is-leader` records nothing, so these jobs are recognized among cron's processes. For the line
`0 2 * * * root leader is-leader && backup`, there are two cases:

- Dash stays as `/bin/sh -c 'leader is-leader && backup'` until the job has ended, so it shows the guard.
- Bash replaces itself with `backup`. The only evidence left is its user, and its start just after 2:00.
  An unguarded job of root that started then looks the same. It counts too, since a needless wait costs less
  than a job that a reboot kills.
"""

from collections.abc import Sequence

from leader.base import clock
from leader.base.durations import HOUR_MS, MILLISECOND_NS, SECOND_MS
from leader.base.immutable import immutable
from leader.base.plurals import list_names
from leader.base.sanitize import printable
from leader.jobs.crontab.daemon import CronJobProcess, running_cron_jobs
from leader.jobs.crontab.guarded_lines import SHELLS
from leader.model.handover import AFTER_DUE_MS
from leader.model.inventory import CronGuardCommand, GuardedCrontabLine

MAX_JOB_AGE_MS = 24 * HOUR_MS
"""An older process is taken for a daemon, as in `leader is-leader && flock -n LOCK worker`."""
START_TOLERANCE_MS = SECOND_MS
"""A start may seem to precede its minute: the kernel rounds it down, and the clock may be corrected."""
HIDDEN_PROC_WARNING = (
    "the drain has not waited for the jobs of `is-leader` lines, "
    "because /proc hides other users' processes from the agent"
)


@immutable
class IsLeaderJobSearch:
    """The jobs that a drain must wait for. `warning` is set if any other may be running."""

    jobs: tuple[CronJobProcess, ...] = ()
    warning: str = ""


def find_is_leader_jobs(lines: Sequence[GuardedCrontabLine], caller_pid: int) -> IsLeaderJobSearch:
    """Search /proc for the jobs of these lines, except for the one that has requested the drain."""
    processes = running_cron_jobs(except_pid=caller_pid)
    if processes is None:
        return IsLeaderJobSearch(warning=HIDDEN_PROC_WARNING if lines else "")
    found = [process for process in processes if _is_guarded(process, lines)]
    daemons = [process for process in found if _age_ms(process) > MAX_JOB_AGE_MS]
    warning = f"the drain has not waited for what has run for over a day: {describe_jobs(daemons)}"
    return IsLeaderJobSearch(tuple(job for job in found if job not in daemons), warning if daemons else "")


def still_running(jobs: Sequence[CronJobProcess]) -> tuple[CronJobProcess, ...]:
    """Return the current state of those jobs that have not ended."""
    known = {(job.pid, job.started_ns) for job in jobs}
    return tuple(job for job in running_cron_jobs() or () if (job.pid, job.started_ns) in known)


def describe_jobs(jobs: Sequence[CronJobProcess]) -> str:
    """List jobs for a message. Their arguments are left out, because any user can read the status."""
    return list_names([_describe(job) for job in jobs])


def _describe(job: CronJobProcess) -> str:
    pid, name = job.child if job.child and _shell_line(job) is not None else (job.pid, job.name)
    return printable(f"cron job {name} (user {job.user}, pid {pid})")


def _is_guarded(job: CronJobProcess, lines: Sequence[GuardedCrontabLine]) -> bool:
    if (text := _shell_line(job)) is not None:
        return CronGuardCommand.IS_LEADER in text
    started_ms = clock.wall_ms() - _age_ms(job)
    period_ms = started_ms - AFTER_DUE_MS, started_ms + START_TOLERANCE_MS
    return any(line.user == job.user and any(line.due_times(*period_ms)) for line in lines)


def _shell_line(job: CronJobProcess) -> str | None:
    """Return the crontab's command if the process is still the shell that cron has started.

    Cron names the shell by its path. So a plain `sh -c …` is the job of `leader is-leader && sh -c …`.
    """
    match job.command:
        case (shell, "-c", text) if shell.startswith("/") and shell.rpartition("/")[2] in SHELLS:
            return text
    return None


def _age_ms(job: CronJobProcess) -> int:
    return (clock.now_ns() - job.started_ns) // MILLISECOND_NS
