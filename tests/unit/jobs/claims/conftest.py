"""Fixtures for the tests of claims in virtual time."""

import asyncio
from dataclasses import dataclass

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS, MILLISECOND_NS, SECOND_NS
from leader.jobs.claims import run_reports
from tests.unit.jobs.claims.claim_driver import CALLED_MS
from tests.unit.jobs.claims.claim_node import ClaimNode, FakeRedisServer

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
async def virtual_clock():
    """Run the test in virtual time: `asyncio.sleep` takes no real time, and wakes at the exact nanosecond."""
    virtual, loop = VirtualClock(), asyncio.get_running_loop()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(loop._selector, "select", virtual.skip_idle_time)
        patch.setattr(loop, "time", lambda: virtual.elapsed_ns / SECOND_NS)
        patch.setattr(clock, "now_ns", lambda: UPTIME_NS + virtual.elapsed_ns)
        patch.setattr(
            clock, "wall_ns", lambda: (CALLED_MS + virtual.wall_step_ms) * MILLISECOND_NS + virtual.elapsed_ns
        )
        yield virtual


@pytest.fixture
def fake_scripts(virtual_clock, monkeypatch):  # noqa: ARG001 - the servers' delays are virtual
    """Let the workers call a `FakeRedisServer` instead of the Lua scripts."""
    monkeypatch.setattr(run_reports, "call_jobs", FakeRedisServer.call_jobs)
    monkeypatch.setattr(run_reports, "call_jobs_in_bulk", FakeRedisServer.call_jobs)
    monkeypatch.setattr(run_reports, "read_run_digests", FakeRedisServer.read_run_digests)


@pytest.fixture
async def start_node(fake_scripts):  # noqa: ARG001 - the node's workers need it
    """Return a function that runs a node's coordinator until the end of the test."""
    tasks = []

    async def start(node: ClaimNode) -> ClaimNode:
        tasks.append(asyncio.create_task(node.jobs.run()))
        for _ in range(50):  # enough iterations of the loop for the first refresh
            await asyncio.sleep(0)
        return node

    yield start
    for task in tasks:
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task


@pytest.fixture
async def node(start_node) -> ClaimNode:
    """Return a leader that has just started, with three empty servers."""
    return await start_node(ClaimNode())
