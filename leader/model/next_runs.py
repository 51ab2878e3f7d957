"""The next runs of many crontab lines, searched once for each schedule."""

from leader.model.inventory import GuardedCrontabLine
from leader.model.schedule import Schedule, TimeZone


class NextRunCache:
    """The next runs for one response.

    A search takes up to 0.2 ms. Lines often share a schedule, and each line recurs in every version of its
    crontab that some node has.
    """

    def __init__(self) -> None:
        self._times_ms: dict[tuple[Schedule, TimeZone, int], int | None] = {}

    def get(self, line: GuardedCrontabLine, now_ms: int) -> int | None:
        """Return `line.next_run_ms(now_ms)`."""
        key = line.schedule, line.zone, now_ms
        try:
            return self._times_ms[key]
        except KeyError:
            return self._times_ms.setdefault(key, line.next_run_ms(now_ms))
