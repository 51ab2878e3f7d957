"""Detection of process freezes, machine suspends and wall clock jumps.

A late timer means that the agent was stopped or starved. A boot clock ahead of the monotonic clock means a
suspend. A wall clock that moved against both was set. After a long freeze or a jump, the agent cannot know
how much time passed, since its clocks may have stopped too, so it steps down and must be elected again.
"""

from collections.abc import Callable
from dataclasses import dataclass

from leader import clock
from leader.agent.scheduling import Beats
from leader.protocol.events import NS_PER_MS, Cause, Instant

LONGEST_PAUSE_NS = 5_000_000_000
SHORTEST_FREEZE_NS = 1_000_000_000
"""Ordinary scheduling delays on a loaded machine are shorter."""
QUICK_NS = 2_000_000
TRIES = 10


@dataclass(frozen=True, slots=True)
class Clocks:
    """Simultaneous readings of the boot, monotonic and wall clocks, in nanoseconds."""

    boot: Instant
    monotonic: int
    wall: int


@dataclass(frozen=True, slots=True)
class Stall:
    """A detected freeze, suspend or clock jump, with its length.

    If `forces_step_down` is true, a leader steps down however much of its lease remains.
    """

    kind: str
    duration_ms: int
    unseats: bool = False

    @property
    def sentence(self) -> str:
        """A description of the stall for the log."""
        seconds = f"{abs(self.duration_ms) / 1000:.1f} s"
        match self.kind:
            case "frozen":
                return f"this agent stalled for {seconds}"
            case "suspended":
                return f"this machine was suspended for {seconds}"
            case _:
                return f"the wall clock jumped {seconds} {'ahead' if self.duration_ms > 0 else 'back'}"

    @property
    def cause(self) -> Cause:
        """The cause to record if this stall ends a leadership."""
        return Cause.CLOCK_JUMPED if self.kind == "clock-jumped" else Cause.FROZEN


def read_clocks() -> Clocks:
    """Read all three clocks, retrying a few times if the reads were not close together."""
    for _ in range(TRIES):
        clocks = _read()
        if clock.now_ns() - clocks.boot < QUICK_NS:
            return clocks
    return _read()


def _read() -> Clocks:
    return Clocks(clock.now_ns(), clock.monotonic_ns(), clock.wall_ns())


def compare(before: Clocks, after: Clocks, pause_ns: int, lease_ns: int) -> list[Stall]:
    """Return the stalls between two clock readings that should have been `sleep_ns` apart.

    A freeze is reported above a quarter of the lease, but at least a second. It forces a step-down above
    five twelfths, so a freeze of three quarters always does and one lost heartbeat (a third) never does. A
    jump is reported and forces a step-down above a tenth of the lease, the deadline's margin for clock
    error. Slewing stays below a tenth of the elapsed time (chrony, the fastest, slews by 8.3 %).
    """
    happenings = []
    passed = after.boot - before.boot
    asleep = passed - (after.monotonic - before.monotonic)
    late = passed - asleep - pause_ns
    jumped = after.wall - before.wall - passed
    freeze_ns = max(SHORTEST_FREEZE_NS, lease_ns // 4)
    unseats = asleep + late > lease_ns * 5 // 12
    if asleep > freeze_ns:
        happenings.append(Stall("suspended", asleep // NS_PER_MS, unseats))
    if late > freeze_ns:
        happenings.append(Stall("frozen", late // NS_PER_MS, unseats))
    if abs(jumped) > max(lease_ns, passed) // 10:
        happenings.append(Stall("clock-jumped", round(jumped / NS_PER_MS), unseats=True))
    return happenings


class Stalls:
    """Compare the clocks at each heartbeat, calling `on_stall` per stall and then `on_heartbeat`."""

    def __init__(
        self, beats: Beats, lease_ns: int, beat: Callable[[], None], happened: Callable[[Stall], None]
    ) -> None:
        self._beats = beats
        self._lease_ns = lease_ns
        self._beat = beat
        self._happened = happened

    async def run(self) -> None:
        """Check for stalls until cancelled."""
        before = read_clocks()
        while True:
            pause_ns = await self._beats.next(min(LONGEST_PAUSE_NS, self._beats.length_ns))
            after = read_clocks()
            for happening in compare(before, after, pause_ns, self._lease_ns):
                self._happened(happening)
            before = after
            self._beat()
