"""The jobs of the accident test, and when they are due."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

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
PLAIN_SCHEDULES = {
    "sync": "* * * * *",
    "report": "0 * * * *",
    "invoices": "0 2 * * *",
    "canary": "1-59/5 * * * *",
}
"""The jobs of a cluster that has only plain lines, in the order of the lines."""
GENERATED_NAME = re.compile(rf"\b({'|'.join(JOBS)})-[a-z2-7]{{10}}\b")
PERSONAL_LINE = re.compile(r"(?<!/)crontabs/\w+:(\d+)")
"""What an alert calls a job from a personal crontab."""
CATCH_UP_JOB = "backup"
CANARY = "canary"
"""Its run of 02:01 fails in every accident, which shows whether alerts can be sent."""
SYNC_DURATION_S = 40
"""So an accident in the middle of a minute strikes a running job."""
FAILING_HEALTH_CHECK = '[fitness]\nrequired_mounts = ["/no/such/mount"]\n'


@dataclass(frozen=True)
class Workload:
    """A cluster's crontab, and the programs that it runs."""

    crontab: str
    jobs: tuple[str, ...]
    owner: str = ""
    """The user whose personal crontab it is. Without one, it is /etc/cron.d/jobs."""

    @property
    def has_only_plain_lines(self) -> bool:
        return GUARD not in self.crontab

    def start(self, cluster) -> None:
        """Start a cluster that has this crontab, and the launcher unless its lines are all plain."""
        cluster.job("sync").duration_s = SYNC_DURATION_S
        cluster.crontab_name = self.owner or "jobs"
        cluster.start(self.crontab, launcher=not self.has_only_plain_lines)


def _plain_workload(*, user: str = "", owner: str = "") -> Workload:
    guard = f"{user} leader is-leader".lstrip()
    # The failure of a personal line raises no alert by design, so it could not be a canary.
    jobs = tuple(job for job in PLAIN_SCHEDULES if not (owner and job == CANARY))
    return Workload("".join(f"{PLAIN_SCHEDULES[job]} {guard} && {job}\n" for job in jobs), jobs, owner)


MIXED_WORKLOAD = Workload(CRONTAB, JOBS)
PLAIN_WORKLOADS = {
    "root": _plain_workload(user="root"),
    "www-data": _plain_workload(user="www-data"),
    "personal": _plain_workload(owner="nobody"),
}
"""Only `leader is-leader && JOB` lines. No user is in `jobs.users`."""


def with_program_names(text: str) -> str:
    """Replace each name that the product has given to the job of a plain line with the job's program."""
    text = PERSONAL_LINE.sub(lambda match: list(PLAIN_SCHEDULES)[int(match[1]) - 1], text)
    return GENERATED_NAME.sub(r"\1", text)


def last_due_ms(job: str, at_ms: int) -> int:
    """Return when a job was last due at a given time."""
    period_ms, offset_ms = (minutes * MINUTE_MS for minutes in PERIOD_AND_OFFSET_MINUTES[job])
    return at_ms - (at_ms - offset_ms) % period_ms


def due_times_ms(job: str, after_ms: int, until_ms: int) -> Iterator[int]:
    """Yield the times at which a job is due in a period."""
    period_ms = PERIOD_AND_OFFSET_MINUTES[job][0] * MINUTE_MS
    yield from range(last_due_ms(job, after_ms) + period_ms, until_ms + 1, period_ms)
