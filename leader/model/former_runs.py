"""What the Redis servers of a moved node's former cluster show about that cluster's last minute."""

from leader.base.durations import MINUTE_MS
from leader.base.immutable import immutable
from leader.model.runs import JobKey


@immutable
class FormerRuns:
    """The runs of the minute that begins at `minute_ms`. The default proves nothing."""

    minute_ms: int = 0
    may_have_started_any: bool = True
    jobs: frozenset[JobKey] = frozenset()
    """The jobs that were called then, or whose earlier run may have made them skip."""

    def lacks(self, key: JobKey, tick_ms: int) -> bool:
        """Return whether the former cluster has no record of a job's run, so that it counts as missed."""
        return 0 <= tick_ms - self.minute_ms < MINUTE_MS and key not in self.jobs
