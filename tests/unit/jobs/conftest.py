"""Virtual time for the unit tests of jobs."""

import asyncio
from dataclasses import dataclass

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MILLISECOND_NS, SECOND_NS
from tests.unit.jobs.claims.claim_driver import CALLED_MS

UPTIME_NS = 1000 * SECOND_NS


@dataclass
class VirtualClock:
    """The time since the start of a test, and the step of the wall clock since then."""

    elapsed_ns: int = 0
    wall_step_ms: int = 0

    def skip_idle_time(self, timeout_s: float | None) -> list:
        """Replace the event loop's wait for I/O by a jump to its next timer."""
        assert timeout_s is not None, "everything waits forever"
        assert self.elapsed_ns < HOUR_MS * MILLISECOND_NS, "the test has not ended within a virtual hour"
        if timeout_s:
            self.elapsed_ns += max(1, round(timeout_s * SECOND_NS))
        return []


@pytest.fixture
async def virtual_clock(monkeypatch):
    """Run the test in virtual time: `asyncio.sleep` takes no real time, and wakes at the exact nanosecond."""
    virtual, loop = VirtualClock(), asyncio.get_running_loop()
    # A test may replace a clock again. Only one patcher for both undoes them in the right order.
    monkeypatch.setattr(clock, "now_ns", lambda: UPTIME_NS + virtual.elapsed_ns)
    monkeypatch.setattr(
        clock, "wall_ns", lambda: (CALLED_MS + virtual.wall_step_ms) * MILLISECOND_NS + virtual.elapsed_ns
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(loop._selector, "select", virtual.skip_idle_time)
        patch.setattr(loop, "time", lambda: virtual.elapsed_ns / SECOND_NS)
        yield virtual
