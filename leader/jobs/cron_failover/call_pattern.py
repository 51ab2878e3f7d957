"""Learn from the calls of `leader once` whether this node calls a job together with the leader.

This needs no crontab scan, so it also works if cron runs in another container. One shared run proves little:
a random delay can match by chance, and a schedule can change. So cron's regularity is required too.
"""

from dataclasses import dataclass
from math import gcd

from leader.base.durations import MINUTE_MS

MAX_CRON_DELAY_MS = 5_000
"""How long after the full minute a call is still on time. Cron starts its jobs within 2 s."""
RUNS_AFTER_MISMATCH = 5
"""The consecutive shared runs that a job needs after a mismatch. Chance rarely produces that many."""


def minute_of(wall_ms: int) -> int:
    """Return the start of the minute that contains a Unix time."""
    return wall_ms - wall_ms % MINUTE_MS


def is_on_time(tick_ms: int) -> bool:
    """Return whether a call was made at the start of a minute, as cron's calls are."""
    return tick_ms % MINUTE_MS < MAX_CRON_DELAY_MS


@dataclass(slots=True)
class JobCallPattern:
    """The regularity of one node's calls of one job. All times are Unix milliseconds; 0 means none.

    A run is *shared* if this node's call and the call that started the run were on time in the same minute.
    """

    last_call_ms: int = 0
    shared_minute_ms: int = 0
    """The minute of the last shared run."""
    period_ms: int = 0
    """The greatest common divisor of the intervals between shared runs."""
    unanswered_minute_ms: int = 0
    """The minute of the first call since the last shared run for which no node started the job."""
    runs_required: int = 0
    """The shared runs that are still needed after a mismatch."""

    def on_started(self, tick_ms: int, start_tick_ms: int) -> None:
        """Record that the run of the call at `tick_ms` was started by a call at `start_tick_ms`."""
        minute_ms = minute_of(tick_ms)
        if not (is_on_time(tick_ms) and is_on_time(start_tick_ms) and minute_of(start_tick_ms) == minute_ms):
            self._on_mismatch()
            return
        # The leader is calling again, so its cron works, and the unanswered call was a mismatch.
        if self.unanswered_minute_ms:
            self._on_mismatch()
        if minute_ms > self.shared_minute_ms:
            self.period_ms = gcd(self.period_ms, minute_ms - (self.shared_minute_ms or minute_ms))
            self.shared_minute_ms = minute_ms
            self.runs_required = max(0, self.runs_required - 1)

    def on_unanswered(self, tick_ms: int) -> None:
        """Record that the call at `tick_ms` timed out, because no node started its run."""
        if is_on_time(tick_ms):
            self.unanswered_minute_ms = self.unanswered_minute_ms or minute_of(tick_ms)
        else:
            self._on_mismatch()

    def _on_mismatch(self) -> None:
        self.shared_minute_ms = self.period_ms = self.unanswered_minute_ms = 0
        self.runs_required = RUNS_AFTER_MISMATCH

    def allows(self, tick_ms: int) -> bool:
        """Return whether a call at `tick_ms` agrees with everything that is known of the schedule."""
        elapsed_ms = minute_of(tick_ms) - self.shared_minute_ms
        if not self.shared_minute_ms or elapsed_ms <= 0 or self.runs_required:
            return False
        # A call between the usual times comes from a changed schedule, a script or a user.
        return is_on_time(tick_ms) and (not self.period_ms or elapsed_ms % self.period_ms == 0)

    def predicts(self, tick_ms: int) -> bool:
        """Return whether this node's call at `tick_ms` continues the schedule of the shared runs."""
        if not self.allows(tick_ms):
            return False
        if self.period_ms:
            return True
        # Cron has no shorter interval, so this call cannot lie between two of the leader's.
        if minute_of(tick_ms) - self.shared_minute_ms == MINUTE_MS:
            return True
        # Otherwise one shared run shows no schedule. The first unanswered call gives later ones an interval.
        minute_ms, interval_ms = minute_of(tick_ms), self.unanswered_minute_ms - self.shared_minute_ms
        has_interval = self.shared_minute_ms < self.unanswered_minute_ms < minute_ms
        return has_interval and (minute_ms - self.shared_minute_ms) % interval_ms == 0
