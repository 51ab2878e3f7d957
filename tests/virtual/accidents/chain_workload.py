"""The jobs of the accident test's rows for chains, locks and reruns.

Without an accident, `dump` holds the lock from 01:57:01 to 01:58:41. Meanwhile `upload` waits for its
success, `notify` for that of `upload`, and the run of `index` at 01:58 for the lock.
"""

from leader.base.clock import utc_iso
from leader.base.durations import MINUTE_MS

SLOW_AFTER_MINUTES = 3
SLOW_AFTER_MS = SLOW_AFTER_MINUTES * MINUTE_MS
CRONTAB = f"""\
SHELL=/usr/bin/leader-once
LEADER_SLOW_AFTER={SLOW_AFTER_MINUTES}m
57 1 * * * root LEADER_JOB=notify LEADER_NEEDS=upload notify
57 1 * * * root LEADER_JOB=upload LEADER_NEEDS=dump LEADER_RERUN=6h upload
57 1 * * * root LEADER_JOB=dump LEADER_LOCK=db LEADER_RERUN=6h dump
57 1 * * * root LEADER_JOB=billing LEADER_CATCH_UP=6h billing
*/2 * * * * root LEADER_JOB=index LEADER_LOCK=db LEADER_OVERLAP=wait index
"""
"""Cron calls each job before its parent. `billing` may start late, but never again."""
DURATIONS_S = {"notify": 1, "upload": 10, "dump": 100, "billing": 110, "index": 20}
JOBS = tuple(DURATIONS_S)

# The same settings, as the administrator means them.
DAILY_JOBS = ("dump", "upload", "notify", "billing")
DAILY_TIME = "01:57"
PARENTS = {"upload": "dump", "notify": "upload"}
LOCK_HOLDERS = ("dump", "index")
REPEATABLE_JOBS = ("dump", "upload")


def is_due(job: str, minute: int) -> bool:
    """Return whether a job is due in a minute, counted from the epoch."""
    return utc_iso(minute * MINUTE_MS)[11:16] == DAILY_TIME if job in DAILY_JOBS else minute % 2 == 0
