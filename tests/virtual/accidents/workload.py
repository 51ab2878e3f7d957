"""The jobs of the accident test, and when they are due."""

from collections.abc import Iterator

from leader.base.durations import MINUTE_MS

GUARD = "SHELL=/usr/bin/leader-once\n"
CRONTAB = f"""\
0 * * * * root leader is-leader && cleanup
{GUARD}\
* * * * * root LEADER_JOB=sync sync
0 * * * * root LEADER_JOB=report report
0 2 * * * root LEADER_JOB=backup LEADER_CATCH_UP=6h backup
0 2 * * * root LEADER_JOB=invoices invoices
1-59/5 * * * * root LEADER_JOB=canary canary
"""
PERIOD_AND_OFFSET_MINUTES = {
    "cleanup": (60, 0),
    "sync": (1, 0),
    "report": (60, 0),
    "backup": (1440, 120),
    "invoices": (1440, 120),
    "canary": (5, 1),
}
"""The same schedules, as the administrator means them."""
JOBS = tuple(PERIOD_AND_OFFSET_MINUTES)
IS_LEADER_JOB, IS_LEADER_LINE = "cleanup", "/etc/cron.d/jobs:1"
"""Its alerts name the line, since the job has only a generated name."""
CANARY = "canary"
"""Its run of 02:01 fails in every accident, which shows whether alerts can be sent."""
SYNC_DURATION_S = 40
"""So an accident in the middle of a minute strikes a running job."""
FAILING_HEALTH_CHECK = '[fitness]\nrequired_mounts = ["/no/such/mount"]\n'


def last_due_ms(job: str, at_ms: int) -> int:
    """Return when a job was last due at a given time."""
    period_ms, offset_ms = (minutes * MINUTE_MS for minutes in PERIOD_AND_OFFSET_MINUTES[job])
    return at_ms - (at_ms - offset_ms) % period_ms


def due_times_ms(job: str, after_ms: int, until_ms: int) -> Iterator[int]:
    """Yield the times at which a job is due in a period."""
    period_ms = PERIOD_AND_OFFSET_MINUTES[job][0] * MINUTE_MS
    yield from range(last_due_ms(job, after_ms) + period_ms, until_ms + 1, period_ms)
