"""Detecting freezes, suspends and clock jumps from two clock readings."""

import asyncio
from typing import NamedTuple

import pytest

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.election.freeze_detector import (
    MAX_READ_ATTEMPTS,
    MAX_READ_TIME_NS,
    ClockReadings,
    FreezeAndClockJumpDetector,
    FreezeOrClockJump,
    detect_stalls,
    read_clocks,
)
from leader.election.rules.events import LeadershipEndCause
from tests.unit.election.virtual_time import elapsed_ms, in_virtual_time, sleep_ms, stall_until

PAUSE_MS = 1000
LEASE_MS = 10_000


class Elapsed(NamedTuple):
    """The milliseconds that elapsed on each clock."""

    boot: int
    monotonic: int
    wall: int


@pytest.mark.parametrize(
    ("passed", "stalls"),
    [
        (Elapsed(1002, 1002, 1002), []),
        (Elapsed(3500, 3500, 3500), []),
        (Elapsed(3500, 1000, 3500), []),
        (Elapsed(3600, 3600, 3600), [("frozen", 2600, False)]),
        (Elapsed(5166, 5166, 5166), [("frozen", 4166, False)]),
        (Elapsed(5167, 5167, 5167), [("frozen", 4167, True)]),
        (Elapsed(4500, 1000, 4500), [("suspended", 3500, False)]),
        (Elapsed(6600, 3800, 6600), [("suspended", 2800, True), ("frozen", 2800, True)]),
        (Elapsed(61_000, 1000, 61_000), [("suspended", 60_000, True)]),
        (Elapsed(66_000, 6000, 66_000), [("suspended", 60_000, True), ("frozen", 5000, True)]),
        (Elapsed(1000, 1000, 2000), []),
        (Elapsed(1000, 1000, 0), []),
        (Elapsed(1000, 1000, 2100), [("clock-jumped", 1100, True)]),
        (Elapsed(1000, 1000, -5000), [("clock-jumped", -6000, True)]),
    ],
)
def test_freeze_suspend_and_clock_jump_are_detected_from_elapsed_times(
    passed: Elapsed, stalls: list[tuple[str, int, bool]]
) -> None:
    """With a 10 s lease, a delay of 2.5 s is a freeze. One of 4.2 s, or a jump of 1 s, forces a step-down."""
    before = ClockReadings(5_000_000_000, 3_000_000_000, 1_790_000_000_000_000_000)
    after = ClockReadings(
        before.boot + passed.boot * MILLISECOND_NS,
        before.monotonic + passed.monotonic * MILLISECOND_NS,
        before.wall + passed.wall * MILLISECOND_NS,
    )
    found = detect_stalls(before, after, PAUSE_MS * MILLISECOND_NS, LEASE_MS * MILLISECOND_NS)
    assert [(stall.kind, stall.duration_ms, stall.forces_step_down) for stall in found] == stalls


@pytest.mark.parametrize("passed_ms", [250, 1000, 60_000, 3_600_000])
@pytest.mark.parametrize("rate", [-0.0833, -0.0005, 0.0005, 0.0833])
def test_slewed_clock_is_not_reported_as_jump(passed_ms: int, rate: float) -> None:
    """This holds for any duration, up to chrony's maximum slew rate of 83,333 ppm in either direction."""
    before = ClockReadings(0, 0, 0)
    passed = passed_ms * MILLISECOND_NS
    after = ClockReadings(passed, passed, passed + round(passed * rate))
    assert not [
        stall for stall in detect_stalls(before, after, passed, 10**9) if stall.kind == "clock-jumped"
    ]


@pytest.mark.parametrize(
    ("stall", "sentence"),
    [
        (FreezeOrClockJump("frozen", 12_340), "this agent stalled for 12.3 s"),
        (FreezeOrClockJump("suspended", 60_000), "this machine was suspended for 60.0 s"),
        (FreezeOrClockJump("clock-jumped", 2000), "the wall clock jumped 2.0 s ahead"),
        (FreezeOrClockJump("clock-jumped", -2000), "the wall clock jumped 2.0 s back"),
    ],
)
def test_stall_message_states_kind_and_duration(stall: FreezeOrClockJump, sentence: str) -> None:
    """For a clock jump it also states the direction."""
    assert stall.message == sentence


def test_each_stall_kind_maps_to_a_leadership_end_cause() -> None:
    """A suspended machine has the same cause as a frozen agent."""
    causes = {kind: FreezeOrClockJump(kind, 1).cause for kind in ("frozen", "suspended", "clock-jumped")}
    assert causes == {
        "frozen": LeadershipEndCause.FROZEN,
        "suspended": LeadershipEndCause.FROZEN,
        "clock-jumped": LeadershipEndCause.CLOCK_JUMPED,
    }


def test_consecutive_real_clock_readings_show_no_stall() -> None:
    """The real clocks advance together."""
    assert detect_stalls(read_clocks(), read_clocks(), 0, 10**10) == []


@pytest.mark.parametrize(
    ("lease_ms", "late_ms", "stalls"),
    [(2000, 1000, []), (2000, 1001, [True]), (12_000, 5000, [False]), (12_000, 5001, [True])],
)
def test_freeze_must_exceed_a_second_and_forces_a_step_down_above_five_twelfths(lease_ms, late_ms, stalls):
    """A quarter of a short lease would be an ordinary scheduling delay."""
    late_ns = late_ms * MILLISECOND_NS
    after = ClockReadings(late_ns, late_ns, late_ns)
    found = detect_stalls(ClockReadings(0, 0, 0), after, 0, lease_ms * MILLISECOND_NS)
    assert [stall.forces_step_down for stall in found] == stalls


@pytest.mark.parametrize("slow_reads", [0, 3, MAX_READ_ATTEMPTS])
def test_clocks_are_read_again_if_the_process_was_interrupted_in_between(monkeypatch, slow_reads) -> None:
    """Such a reading would look like a clock jump. The wall clock here counts the reads."""
    reads = []

    def read_wall_clock() -> int:
        reads.append(MAX_READ_TIME_NS if len(reads) < slow_reads else MAX_READ_TIME_NS - 1)
        return len(reads)

    monkeypatch.setattr(clock, "now_ns", lambda: 10**12 + sum(reads))
    monkeypatch.setattr(clock, "wall_ns", read_wall_clock)
    assert read_clocks().wall == slow_reads + 1


@pytest.mark.parametrize(("heartbeat_ms", "interval_ms"), [(4000, 4000), (10_000, 5000)])
@in_virtual_time
async def test_detector_checks_at_each_heartbeat_and_reports_a_freeze_once(heartbeat_ms, interval_ms) -> None:
    """With a long lease, it checks every 5 s. The process is frozen for 20 s beyond the second check."""
    heartbeat_ns, calls = heartbeat_ms * MILLISECOND_NS, []
    detector = FreezeAndClockJumpDetector(
        RedisHeartbeatSchedule(clock.now_ns(), heartbeat_ns),
        3 * heartbeat_ns,
        on_heartbeat=lambda: calls.append(elapsed_ms()),
        on_stall=lambda stall: calls.append(stall.message),
    )
    running = asyncio.create_task(detector.run())
    await sleep_ms(interval_ms + 1)
    thawed_ms = 2 * interval_ms + 20_000
    stall_until(thawed_ms)
    await sleep_ms(interval_ms + 1)
    running.cancel()
    assert calls == [interval_ms, "this agent stalled for 20.0 s", thawed_ms, thawed_ms + interval_ms]
