"""A `run_while_leader` block that crashes on the leader raises an alert, if a copy waits on another node."""

import asyncio
import contextlib

import pytest

from leader import AsyncClient, LeadershipLost
from tests.virtual.agent_views import TWO_NODES
from tests.virtual.harness.process import Process

ALARM, RECOVERY = "a program runs nowhere", "no run_while_leader block is known to be down"


def start_program(machine, work_s: float = 3600, error: BaseException | None = None, **options) -> Process:
    """Start a program whose block works for a while, and then raises `error` or returns."""

    async def program() -> None:
        with contextlib.suppress(OSError, SystemExit, LeadershipLost):
            async with AsyncClient().run_while_leader(**options):
                await asyncio.sleep(work_s)
                if error:
                    raise error

    return Process(machine, lambda: asyncio.run(program()), machine.environment)


@pytest.fixture
def nodes(cluster):
    """Provide the leader and the follower."""
    cluster.start("", TWO_NODES)
    return cluster.leader(), *cluster.followers()


def test_crashed_block_alerts_after_a_minute_and_recovers_with_its_restart(cluster, nodes):
    """The leadership stays."""
    leader, follower = nodes
    start_program(leader, 5, OSError("the mount is gone"))
    start_program(follower)
    cluster.wait(seconds=55)
    assert follower.run("leader health").result == 0
    cluster.wait(seconds=45)
    cluster.alerts.expect(ALARM)
    for node in nodes:
        health = node.run("leader health")
        assert (health.result, f"has crashed on {leader}" in health.output) == (1, True)
    assert "leader run --service" in follower.run("leader doctor").output
    assert cluster.leader() is leader
    start_program(leader)
    cluster.wait(minutes=2)
    cluster.alerts.expect(RECOVERY)


def test_killed_block_alerts_although_its_agent_was_reloaded_before(cluster, nodes):
    """A step-down lets the waiting copy work."""
    leader, follower = nodes
    program = start_program(leader)
    start_program(follower)
    cluster.wait(seconds=5)
    leader.reload_agent()
    cluster.wait(seconds=5)
    program.kill()
    cluster.wait(seconds=100)
    cluster.alerts.expect(ALARM)
    leader.output_of("leader step-down")
    cluster.wait(minutes=2)
    cluster.alerts.expect(RECOVERY)


def test_block_that_ended_normally_or_still_runs_elsewhere_raises_nothing(cluster, nodes):
    """The last crash is that of one of two workers."""
    leader, follower = nodes
    start_program(follower)
    for programs in ([(1, None)], [(1, SystemExit(0))], [(3600, None), (1, OSError())]):
        for work_s, error in programs:
            start_program(leader, work_s, error)
        cluster.wait(seconds=80)
        assert (leader.problems(), cluster.alerts.take()) == ([], [])


def test_crash_raises_nothing_unless_a_block_waits_for_a_minute(cluster, nodes):
    """Neither a block that gives up nor `leader wait` counts."""
    leader, follower = nodes
    start_program(leader, 1, OSError())
    follower.begin("leader wait")
    for _ in range(2):
        start_program(follower, timeout=30)
        cluster.wait(minutes=1)
    assert (leader.problems(), cluster.alerts.take()) == ([], [])
