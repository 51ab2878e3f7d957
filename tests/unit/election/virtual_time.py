"""Asynchronous tests in virtual time, in which `asyncio.sleep` takes no real time and timers are exact."""

import asyncio
import functools
from collections.abc import Awaitable, Callable

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from tests.virtual.harness.loop import VirtualTimeLoop

START_NS = 1200 * SECOND_NS
"""The boot clock at the start of a test. At 0, a moment could not be told from a duration."""
WALL_OFFSET_NS = 1_790_000_000 * SECOND_NS
MAX_DURATION_S = 300


def in_virtual_time(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Run a test on an event loop that skips idle time. All clocks of `leader.base.clock` follow it."""

    @functools.wraps(test)
    def run(**fixtures: object) -> None:
        loop = VirtualTimeLoop(seed=0)
        loop.now_ns = START_NS
        with pytest.MonkeyPatch.context() as patch, asyncio.Runner(loop_factory=lambda: loop) as runner:
            for name in ("now_ns", "monotonic_ns", "uptime_ns"):
                patch.setattr(clock, name, lambda: loop.now_ns)
            patch.setattr(clock, "wall_ns", lambda: loop.now_ns + WALL_OFFSET_NS)
            try:
                runner.run(asyncio.wait_for(test(**fixtures), MAX_DURATION_S))
            finally:
                if loop.errors:  # a callback has raised, which stops the loop
                    raise loop.errors[0]

    return run


def elapsed_ms() -> int:
    """Return the virtual time since the start of the test."""
    return round((clock.now_ns() - START_NS) / MILLISECOND_NS)


async def sleep_ms(duration_ms: float) -> None:
    """Let virtual time pass."""
    await asyncio.sleep(duration_ms / 1000)


async def settle() -> None:
    """Let all work finish that needs no time. A microsecond passes."""
    await sleep_ms(0.001)


def stall_until(moment_ms: int, *, extra_ns: int = 0) -> None:
    """Set the clock to an exact time after the start of the test, without running anything meanwhile."""
    asyncio.get_running_loop().now_ns = START_NS + moment_ms * MILLISECOND_NS + extra_ns
