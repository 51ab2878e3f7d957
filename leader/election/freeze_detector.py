"""Detection of process freezes, machine suspends and wall clock jumps.

A late timer means that the agent was stopped or starved. A boot clock ahead of the monotonic clock means a
suspend. A wall clock that moved against both was set. After a long freeze or a jump, the agent cannot know
how much time passed, since its clocks may have stopped too, so it steps down and must be elected again.
"""

from collections.abc import Callable

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.base.immutable import immutable
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.election.rules.events import Instant, LeadershipEndCause

MAX_CHECK_INTERVAL_NS = 5_000_000_000
MIN_FREEZE_NS = 1_000_000_000
"""Ordinary scheduling delays on a loaded machine are shorter."""
MAX_READ_TIME_NS = 2_000_000
MAX_READ_ATTEMPTS = 10


@immutable
class ClockReadings:
    """Simultaneous readings of the boot, monotonic and wall clocks, in nanoseconds."""

    boot: Instant
    monotonic: int
    wall: int


@immutable
class FreezeOrClockJump:
    """A detected process freeze, system suspend or clock jump, with its duration.

    If `forces_step_down` is true, a leader must step down even if its lease has not expired.
    """

    kind: str
    duration_ms: int
    forces_step_down: bool = False

    @property
    def message(self) -> str:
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
    def cause(self) -> LeadershipEndCause:
        """The reason to store in the leadership history if this freeze or clock jump forces a step-down."""
        return LeadershipEndCause.CLOCK_JUMPED if self.kind == "clock-jumped" else LeadershipEndCause.FROZEN


def read_clocks() -> ClockReadings:
    """Read the boot, monotonic and wall clocks, retrying a few times if the reads were too far apart."""
    for _ in range(MAX_READ_ATTEMPTS):
        clocks = _read()
        if clock.now_ns() - clocks.boot < MAX_READ_TIME_NS:
            return clocks
    return _read()


def _read() -> ClockReadings:
    return ClockReadings(clock.now_ns(), clock.monotonic_ns(), clock.wall_ns())


def detect_stalls(
    before: ClockReadings, after: ClockReadings, sleep_ns: int, lease_ns: int
) -> list[FreezeOrClockJump]:
    """Return the process freezes, suspends and clock jumps that occurred between two clock readings.

    `sleep_ns` is the time that the caller intended to sleep between the readings. The fractions below refer
    to the lease duration unless stated otherwise.

    A freeze or suspend is reported if it exceeds both 1 s and 1/4. The leader must step down after any freeze
    longer than 3/4. Up to 1/3 can overlap the sleep and go unmeasured, so the step-down threshold is
    3/4 - 1/3 = 5/12. That still tolerates one lost heartbeat.

    A wall clock jump forces a step-down if it exceeds 1/10, the margin allowed for clock error. It must also
    exceed 10 % of the elapsed time, so that gradual NTP corrections (up to 8.3 % with chrony) do not count.
    """
    stalls = []
    elapsed = after.boot - before.boot
    asleep = elapsed - (after.monotonic - before.monotonic)
    late = elapsed - asleep - sleep_ns
    jumped = after.wall - before.wall - elapsed
    freeze_ns = max(MIN_FREEZE_NS, lease_ns // 4)
    forces_step_down = asleep + late > lease_ns * 5 // 12
    if asleep > freeze_ns:
        stalls.append(FreezeOrClockJump("suspended", asleep // MILLISECOND_NS, forces_step_down))
    if late > freeze_ns:
        stalls.append(FreezeOrClockJump("frozen", late // MILLISECOND_NS, forces_step_down))
    if abs(jumped) > max(lease_ns, elapsed) // 10:
        stalls.append(
            FreezeOrClockJump("clock-jumped", round(jumped / MILLISECOND_NS), forces_step_down=True)
        )
    return stalls


class FreezeAndClockJumpDetector:
    """Detector of process freezes, system suspends and clock jumps.

    At each heartbeat it compares the clocks, calls `on_stall` for each finding, and then `on_heartbeat`.
    """

    def __init__(
        self,
        heartbeats: RedisHeartbeatSchedule,
        lease_ns: int,
        on_heartbeat: Callable[[], None],
        on_stall: Callable[[FreezeOrClockJump], None],
    ) -> None:
        self._heartbeats = heartbeats
        self._lease_ns = lease_ns
        self._on_heartbeat = on_heartbeat
        self._on_stall = on_stall

    async def run(self) -> None:
        """Check for process freezes, suspends and clock jumps at each heartbeat, until cancelled."""
        before = read_clocks()
        while True:
            sleep_ns = await self._heartbeats.sleep(min(MAX_CHECK_INTERVAL_NS, self._heartbeats.interval_ns))
            after = read_clocks()
            for stall in detect_stalls(before, after, sleep_ns, self._lease_ns):
                self._on_stall(stall)
            before = after
            self._on_heartbeat()
