"""Find cron's running jobs, for which `leader pause --drain` waits.

Any of them may have got a yes from `leader is-leader`, for example in a script, and that leaves no record.
So all of them count: a needless wait costs less than a job that a reboot kills.
"""

from collections.abc import Sequence

from leader.base import clock
from leader.base.durations import HOUR_MS, MILLISECOND_NS, SECOND_NS
from leader.base.immutable import immutable
from leader.base.plurals import list_names
from leader.base.sanitize import printable
from leader.election.rules.events import Instant
from leader.jobs.crontab.daemon import TICK_NS, CronDaemonMonitor, CronJobProcess, running_cron_jobs
from leader.jobs.crontab.dialects import REBOOT
from leader.jobs.crontab.guarded_lines import SHELLS
from leader.model.node_cron import CronDaemonObservation, NodeCronSnapshot

MAX_JOB_AGE_MS = 24 * HOUR_MS
"""An older process is taken for a daemon, as in `leader is-leader && flock -n LOCK worker`."""
REBOOT_JOB_DELAY_NS = 2 * SECOND_NS
"""A job that started this soon after cron is an `@reboot` line, and is taken for a daemon too."""
HIDDEN_PROC_WARNING = (
    "the drain has not waited for cron jobs that only ask `is-leader`, "
    "because /proc hides other users' processes from the agent"
)


@immutable
class CronJobSearch:
    """The jobs that a drain must wait for. `warning` is set if any other may be running."""

    jobs: tuple[CronJobProcess, ...] = ()
    warning: str = ""
    is_proc_hidden: bool = False


def find_cron_jobs(caller_pid: int, led_until: Instant) -> CronJobSearch:
    """Search /proc for cron's jobs, except for the one that has requested the drain.

    This node has led no election since `led_until`, so a job that started later has got no yes.
    """
    running = running_cron_jobs(except_pid=caller_pid)
    if running is None:
        return CronJobSearch(warning=HIDDEN_PROC_WARNING, is_proc_hidden=True)
    cron = CronDaemonMonitor()
    cron.is_running()
    found = [job for job in running if job.started_ns <= led_until]
    daemons = [job for job in found if _is_daemon(job, cron.daemon)]
    warning = (
        f"the drain has not waited for what started with cron or over a day ago: {describe_jobs(daemons)}"
    )
    return CronJobSearch(tuple(job for job in found if job not in daemons), warning if daemons else "")


def has_asking_line(node: NodeCronSnapshot) -> bool:
    """Return whether a protected, scheduled line only asks, so that only /proc can show its running job."""
    return any(not line.claims_runs and line.schedule.text != REBOOT for line in node.lines())


def _is_daemon(job: CronJobProcess, cron: CronDaemonObservation | None) -> bool:
    # A job may also be older than cron, which was restarted while it ran.
    if cron is not None and 0 <= job.started_ns - cron.start_ticks * TICK_NS < REBOOT_JOB_DELAY_NS:
        return True
    return clock.now_ns() - job.started_ns > MAX_JOB_AGE_MS * MILLISECOND_NS


def still_running(jobs: Sequence[CronJobProcess]) -> tuple[CronJobProcess, ...]:
    """Return the current state of those jobs that have not ended."""
    known = {(job.pid, job.started_ns) for job in jobs}
    return tuple(job for job in running_cron_jobs() or () if (job.pid, job.started_ns) in known)


def describe_jobs(jobs: Sequence[CronJobProcess]) -> str:
    """List jobs for a message. Their arguments are left out, because any user can read the status."""
    return list_names([_describe(job) for job in jobs])


def _describe(job: CronJobProcess) -> str:
    """Describe a job, by its child if the process is still the shell that cron has started.

    Cron names the shell by its path. So a plain `sh -c …` is the job of `leader is-leader && sh -c …`.
    """
    pid, name = job.pid, job.name
    match job.command:
        case (shell, "-c", _) if job.child and shell.startswith("/") and shell.rpartition("/")[2] in SHELLS:
            pid, name = job.child
    return printable(f"cron job {name} (user {job.user}, pid {pid})")
