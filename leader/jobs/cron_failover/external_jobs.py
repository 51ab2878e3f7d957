"""The jobs that a leader runs for a scheduler other than its crontabs, such as a systemd timer.

Such a job would stop after a hand-over, unless the successor calls it too.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from leader.base.durations import DAY_MS, MILLISECOND_NS
from leader.election.rules.events import Instant

MAX_EXTERNAL_JOBS, MAX_CALLERS = 200, 32
EXPIRY_INTERVALS = 3
"""A job no longer recurs after this many intervals without a call. So a repeated trial soon expires."""
MAX_EXPIRY_NS = 8 * DAY_MS * MILLISECOND_NS
"""Enough for a weekly timer."""


@dataclass(slots=True)
class ExternalJob:
    """The calls of a job that is in none of this node's crontabs."""

    called_at: Instant
    """The last call while this node led."""
    max_interval_ns: int = 0
    """The longest time between two of these calls; 0 after the first."""
    callers: list[str] = field(default_factory=list)
    """The other nodes that have called the job."""

    def recurs(self, now: Instant) -> bool:
        """Return whether another call is expected. A single call, as from a trial command, gives False."""
        return now - self.called_at < min(EXPIRY_INTERVALS * self.max_interval_ns, MAX_EXPIRY_NS)


def record_own_call(jobs: dict[str, ExternalJob], name: str, now: Instant) -> None:
    """Record a call on this node while it leads."""
    job = jobs.setdefault(name, ExternalJob(now))
    job.max_interval_ns, job.called_at = max(job.max_interval_ns, now - job.called_at), now
    if len(jobs) > MAX_EXTERNAL_JOBS:
        # Jobs with a new name for each call must not evict those that recur.
        del jobs[min(jobs, key=lambda other: (jobs[other].recurs(now), jobs[other].called_at))]


def record_caller(jobs: Mapping[str, ExternalJob], names: Iterable[str], node: str) -> None:
    """Record that another node has called these jobs. Jobs that this node never called are ignored."""
    for job in filter(None, map(jobs.get, names)):
        if node not in job.callers:
            job.callers = [*job.callers, node][-MAX_CALLERS:]


def recurring_jobs(jobs: Mapping[str, ExternalJob], now: Instant) -> dict[str, tuple[str, ...]]:
    """Return the other callers of each job that recurs."""
    return {name: tuple(job.callers) for name, job in jobs.items() if job.recurs(now)}
