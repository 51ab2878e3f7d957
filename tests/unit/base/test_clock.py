"""`leader.base.clock`, the only module that reads clocks."""

import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from leader.base import clock

PROJECT = Path(__file__).resolve().parents[3]


@pytest.mark.skipif(not hasattr(time, "CLOCK_BOOTTIME"), reason="this system has no boot clock")
def test_now_ns_uses_boot_clock() -> None:
    """That clock advances during suspend. A reading lies between two readings of it."""
    before = time.clock_gettime_ns(time.CLOCK_BOOTTIME)  # noqa: TID251 - the reference clock
    now = clock.now_ns()
    assert before <= now <= time.clock_gettime_ns(time.CLOCK_BOOTTIME)  # noqa: TID251


@pytest.mark.needs("root", "unshare")
def test_now_ns_includes_suspended_time() -> None:
    """A time namespace puts the boot clock 5,000 s ahead, as a suspend of that length would."""
    script = (
        "import time; from leader.base import clock; print(clock.now_ns() // 10**9 - int(time.monotonic()))"
    )
    command = ["unshare", "--time", "--boottime", "5000", "--fork", sys.executable, "-c", script]
    slept = [int(subprocess.check_output(part, cwd=PROJECT)) for part in (command, command[5:])]
    assert 4990 < slept[0] - slept[1] < 5010


def test_now_ns_never_decreases() -> None:
    """Ten thousand readings are in order."""
    readings = [clock.now_ns() for _ in range(10_000)]
    assert readings == sorted(readings)


def test_monotonic_us_uses_monotonic_clock() -> None:
    """Notifications to systemd need this clock, in microseconds."""
    before = time.monotonic_ns() // 1000  # noqa: TID251 - the reference clock
    assert before <= clock.monotonic_us() <= time.monotonic_ns() // 1000  # noqa: TID251


def test_wall_time_is_milliseconds_since_1970() -> None:
    """It agrees with the system clock to within a few seconds."""
    assert abs(clock.wall_ms() - time.time_ns() // 1_000_000) < 5_000  # noqa: TID251


def test_utc_iso_formats_wall_time_to_the_second() -> None:
    """The format is ISO 8601 with a Z, and milliseconds are truncated."""
    assert clock.utc_iso(1_769_860_800_999) == "2026-01-31T12:00:00Z"
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", clock.utc_iso(clock.wall_ms()))
