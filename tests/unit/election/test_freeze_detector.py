"""Detecting freezes, suspends and clock jumps from two clock readings."""

from typing import NamedTuple

import pytest

from leader.base.durations import MILLISECOND_NS
from leader.election.freeze_detector import ClockReadings, FreezeOrClockJump, detect_stalls, read_clocks
from leader.election.rules.events import LeadershipEndCause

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
        (Elapsed(3400, 3400, 3400), []),
        (Elapsed(3600, 3600, 3600), [("frozen", 2600, False)]),
        (Elapsed(5166, 5166, 5166), [("frozen", 4166, False)]),
        (Elapsed(5167, 5167, 5167), [("frozen", 4167, True)]),
        (Elapsed(4500, 1000, 4500), [("suspended", 3500, False)]),
        (Elapsed(6600, 3800, 6600), [("suspended", 2800, True), ("frozen", 2800, True)]),
        (Elapsed(61_000, 1000, 61_000), [("suspended", 60_000, True)]),
        (Elapsed(66_000, 6000, 66_000), [("suspended", 60_000, True), ("frozen", 5000, True)]),
        (Elapsed(1000, 1000, 1900), []),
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
