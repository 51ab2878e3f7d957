"""The jobs of the accident test's rows for chains, locks and reruns.

Without an accident, `dump` holds the lock from 01:57:01 to 01:58:41. Meanwhile `upload` waits for its
success, `notify` for that of `upload`, and the run of `index` at 01:58 for the lock.
"""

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
PARENTS = {"upload": "dump", "notify": "upload"}
LOCK_HOLDERS = ("dump", "index")
REPEATABLE_JOBS = ("dump", "upload")


def guards(cluster, jobs=JOBS) -> list:
    """Return the process of every call of these jobs, including those that have ended."""
    prefixes = tuple(f"/usr/bin/leader-once -c LEADER_JOB={job} " for job in jobs)
    return [it for it in cluster.loop.processes.values() if " ".join(it.argv).startswith(prefixes)]
