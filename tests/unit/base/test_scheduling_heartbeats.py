"""Periodic tasks are aligned to the heartbeat, so that the agent wakes up once for all of them."""

import asyncio

import pytest

from leader.base import clock
from leader.base.scheduling import RedisHeartbeatSchedule

MS = 1_000_000


@pytest.mark.parametrize(
    ("most_ms", "apart_ms"), [(90, 90), (80, 60), (30, 30), (29, 15), (15, 15), (14, 10), (1, 1)]
)
async def test_sleep_period_is_a_multiple_or_fraction_of_the_heartbeat(most_ms: int, apart_ms: int) -> None:
    """With a heartbeat of 30 ms, the period is the longest one allowed that stays aligned with it."""
    beats = RedisHeartbeatSchedule(clock.now_ns() - 7 * MS, 30 * MS)
    before = (clock.now_ns() - beats.started_at) // (apart_ms * MS)
    pause_ns = await beats.sleep(most_ms * MS)
    assert 0 < pause_ns <= apart_ms * MS
    assert (clock.now_ns() - beats.started_at) // (apart_ms * MS) > before


async def test_cancelling_one_task_leaves_the_shared_timer_running():
    """Even if that task started the timer."""
    heartbeats = RedisHeartbeatSchedule(clock.now_ns(), 30 * MS)
    first, second = (asyncio.create_task(heartbeats.sleep(30 * MS)) for _ in range(2))
    await asyncio.sleep(0)
    first.cancel()
    assert await second > 0


async def test_poll_ends_on_success_failure_or_cancellation_without_affecting_others():
    """A failure must reach the task, so that the agent exits instead of silently ending a check."""
    heartbeats, results, calls = RedisHeartbeatSchedule(clock.now_ns(), MS), [True, False, None, False], []
    cancelled = asyncio.create_task(heartbeats.poll(MS, lambda: calls.append(1)))
    with pytest.raises(IndexError):
        await heartbeats.poll(MS, [False, False].pop)
    cancelled.cancel()
    count = len(calls)
    await heartbeats.poll(MS, results.pop)
    assert (results, len(calls)) == ([], count)
    assert count
