"""Virtual time: an event queue whose order is determined by one seed.

It is independent of the simulated components, and also holds the event counters and the transcript.
"""

from collections import Counter, deque
from collections.abc import Callable
from heapq import heappop, heappush
from random import Random

from leader.base.durations import MILLISECOND_NS

LEASE_MS = 10_000
LEASE_NS = LEASE_MS * MILLISECOND_NS
WALL_MS = 1_790_000_000_000
"""Initial value of an accurate wall clock, in milliseconds since 1970."""

MAX_LOG_LINES = 3000
MAX_STEPS = 3_000_000
TIMERS = (0.1, 0.25, 1 / 3, 0.5, 0.9, 1.0, 1.1, 2.0, 4.0)
"""Durations likely to expose races, in leases: the protocol's own timers and a few multiples of the lease."""


class Timeline:
    """The true time, in nanoseconds since the start, and the queue of scheduled events."""

    def __init__(self, seed: int, *, keeps_log: bool = False) -> None:
        self.now = 0
        self.random = Random(seed)
        self.counts: Counter[str] = Counter()
        self.log: deque[str] | None = deque(maxlen=MAX_LOG_LINES) if keeps_log else None
        self.steps = 0
        self._queue: list[tuple[int, int, Callable[..., None], tuple[object, ...]]] = []
        self._serial = 0

    def at(self, moment: int, action: Callable[..., None], *arguments: object) -> None:
        """Schedule an action at a true time, or now if that time has passed."""
        self.after(max(0, moment - self.now), action, *arguments)

    def after(self, delay_ns: int, action: Callable[..., None], *arguments: object) -> None:
        """Schedule an action after a delay."""
        self._serial += 1
        heappush(self._queue, (self.now + delay_ns, self._serial, action, arguments))

    def run_until(self, moment: int, stop: Callable[[], bool] | None = None) -> bool:
        """Run events until `moment` or until `stop` returns true; return whether it did."""
        queue = self._queue
        while queue and queue[0][0] <= moment:
            self.now, _, action, arguments = heappop(queue)
            action(*arguments)
            self.steps += 1
            assert self.steps < MAX_STEPS, "the world spins"
            if stop is not None and stop():
                return True
        self.now = moment
        return stop is not None and stop()

    def tell(self, line: str) -> None:
        """Append a line to the transcript, if one is kept."""
        if self.log is not None:
            self.log.append(f"{self.now / LEASE_NS:8.4f}  {line}")

    def count(self, what: str) -> None:
        """Increment the counter of a fault, verdict or effect."""
        self.counts[what] += 1

    def unique(self, prefix: str) -> str:
        """Return a unique name with the given prefix."""
        self._serial += 1
        return f"{prefix}{self._serial}"

    def chance(self, share: float) -> bool:
        """Return true with probability `share`."""
        return share > 0 and self.random.random() < share

    def cruel_ns(self) -> int:
        """Return a random duration within 10% of one of `TIMERS`."""
        return int(self.random.choice(TIMERS) * LEASE_NS * self.random.uniform(0.9, 1.1))
