"""True time spent with a leader and with two leaders, measured the same way for both systems.

Each agent reports its leadership deadline whenever it changes, so the totals are exact without sampling.
"""

from tests.simulation.timeline import Timeline


class LeadershipTotals:
    """Accumulated leadership time since `begins_at`."""

    def __init__(self, time: Timeline, begins_at: int) -> None:
        self.led_ns = 0
        self.twice_led_ns = 0
        self._time = time
        self._counted_to = begins_at
        self._until: dict[str, int] = {}

    def note(self, place: str, until: int) -> None:
        """Record that an agent leads until the given true time."""
        self.count()
        self._until[place] = until

    def count(self) -> None:
        """Update the totals to the current time."""
        if self._time.now <= self._counted_to:
            return
        *_, second, first = sorted((0, 0, *self._until.values()))
        self.led_ns += self._passed(first)
        self.twice_led_ns += self._passed(second)
        self._counted_to = self._time.now

    def _passed(self, until: int) -> int:
        return max(0, min(until, self._time.now) - self._counted_to)
