"""The state of a drain: a planned hand-over that first lets this node's work finish.

                                   waiting for jobs             stopping services
    runs from before the drain     awaited, and not retried     (have ended)
    new scheduled runs             start, and are retried       start, and are retried
    services                       restart, and are reported    asked to stop, and do not start
    new commands and blocks        refused                      refused

The node leads throughout, since its jobs may rely on its mounts, address or term. The first phase can take
hours, as when a backup has just begun. So that phase refuses only the work that would prolong the drain. The
second phase lasts until the drain ends, even if another job starts. If each new job brought back the first
phase, a minutely job could start and stop the services every minute.

The node keeps claiming ticks, or the runs that are due meanwhile would be lost. It does not wait for new
plain runs, or the drain might never end.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto


class DrainPhase(Enum):
    """What a drain is doing."""

    WAITING_FOR_JOBS = auto()
    STOPPING_SERVICES = auto()


@dataclass(slots=True, eq=False)
class Drain:
    """One request to drain some elections."""

    elections: frozenset[str]
    awaited_runs: frozenset[str]
    """The IDs of the runs at the time of the request. Waiting for later ones too could take forever."""
    phase: DrainPhase = DrainPhase.WAITING_FOR_JOBS

    def awaited_jobs(self, running: Mapping[str, str]) -> set[str]:
        """Return the jobs that the drain still waits for. `running` has the job of each active run, by ID."""
        return {job for nonce, job in running.items() if nonce in self.awaited_runs}
