"""Conversion between simulation time and a host's clock."""

from dataclasses import dataclass

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.events import Instant


@dataclass(frozen=True, slots=True)
class BootClock:
    """A host clock that keeps running during suspend. `rate` is in thousandths of the true rate.

    Rates of 953 and 1047 are the limits that guarantee 1 allows: 1047 / 953 = 1.0986.
    """

    rate: int = 1000
    offset: int = 0

    def read(self, true_ns: int) -> Instant:
        """Return the clock's reading at a simulation time."""
        return self.offset + true_ns * self.rate // 1000

    def when(self, instant: Instant) -> int:
        """Return the earliest simulation time at which the clock reaches `instant`."""
        return -((self.offset - instant) * 1000 // self.rate)


@dataclass(slots=True)
class CronClock:
    """The wall clock by which a host's cron calls jobs. Tick `n` is due when it shows `n` periods."""

    offset_ms: int = 0
    set_back_ms: int = 0
    """How far the clock has been set back, so that later ticks show the times of earlier ones."""

    def read_ms(self, true_ns: int) -> int:
        """Return the clock's reading at a simulation time."""
        return max(0, true_ns // MILLISECOND_NS + self.offset_ms - self.set_back_ms)
