"""What time is it? The only file that reads a clock, the fast path of `is-leader` aside.

Leases are judged by a clock that cannot be set and that goes on while the machine is suspended;
wall clocks serve display and the choice of terms only, never a decision that safety hangs on.
"""

import os
import time

SECOND_NS, MILLISECOND_NS = 1_000_000_000, 1_000_000
MINUTE_NS = 60 * SECOND_NS
SECOND_MS, MINUTE_MS = 1000, 60_000

_SUSPEND_PROOF: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""Linux's boot clock; elsewhere the monotonic one, which on macOS goes on during sleep."""

LATEST_MS = 253_402_300_799_999
"""The end of the year 9999: what is later stands in no calendar."""


def now_ns() -> int:
    """This host's suspend-proof clock, in nanoseconds; an instant that means nothing on another host.

    Source: clock_gettime(2), CLOCK_BOOTTIME.
    """
    return time.clock_gettime_ns(_SUSPEND_PROOF)


def uptime_ns() -> int:
    """The boot clock as a shell can read it, `/proc/uptime`, in steps of 10 ms.

    Raises:
        OSError: it cannot be read.
        ValueError: it is no such file.
    """
    try:
        seconds, _, hundredths = _read("/proc/uptime").split()[0].partition(b".")
    except IndexError:
        raise ValueError("it is empty") from None
    return (int(seconds) * 100 + int(hundredths)) * 10_000_000


def is_the_machines() -> bool:
    """Whether the boot clock is known to count from the machine's start: no time namespace shifts it.

    Source: `/proc/self/timens_offsets`, see time_namespaces(7).
    """
    try:
        return _read("/proc/self/timens_offsets").split()[3:] == [b"boottime", b"0", b"0"]
    except OSError:
        return False


def _read(path: str) -> bytes:
    """What a short file of the kernel says."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(descriptor, 256)
    finally:
        os.close(descriptor)


def monotonic_ns() -> int:
    """The clock that stops in suspend, in nanoseconds: what the other is ahead of it was slept."""
    return time.clock_gettime_ns(time.CLOCK_MONOTONIC)


def monotonic_us() -> int:
    """The clock that systemd stamps reloads by, in microseconds; it stops in suspend."""
    return monotonic_ns() // 1000


def wall_ns() -> int:
    """The host's wall clock, in nanoseconds since 1970; it may jump either way."""
    return time.time_ns()


def wall_ms() -> int:
    """The host's wall clock, in milliseconds since 1970; it may jump either way."""
    return wall_ns() // 1_000_000


def utc_iso(wall_ms: int) -> str:
    """A wall-clock instant as UTC in ISO 8601, to the second: `2026-01-31T12:00:00Z`."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(min(wall_ms, LATEST_MS) // 1000))
