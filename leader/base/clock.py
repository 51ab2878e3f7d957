"""The clocks. Apart from the `is-leader` fast path, no other code reads a clock.

Leases use a clock that cannot be set and that counts suspend. Wall clocks serve display and the choice of
terms, never a safety decision.
"""

import os
import time

_SUSPEND_PROOF: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""Linux's boot clock; elsewhere the monotonic one, which on macOS keeps running during sleep."""

MAX_WALL_MS = 253_402_300_799_999
"""The end of the year 9999, the latest time that can be formatted."""


def now_ns() -> int:
    """Return monotonic nanoseconds including suspend (CLOCK_BOOTTIME), valid only on this host."""
    return time.clock_gettime_ns(_SUSPEND_PROOF)


def to_wall_ms(at_ns: int) -> int:
    """Convert a time of `now_ns` to Unix milliseconds, according to the wall clock as it is set now."""
    return wall_ms() - (now_ns() - at_ns) // 1_000_000


def uptime_ns() -> int:
    """Return the nanoseconds since boot according to `/proc/uptime`, which has a resolution of 10 ms.

    This is the clock that shell scripts can read.

    Raises:
        OSError: the file cannot be read.
        ValueError: the file is malformed.
    """
    try:
        seconds, _, hundredths = _read("/proc/uptime").split()[0].partition(b".")
    except IndexError:
        raise ValueError("it is empty") from None
    return (int(seconds) * 100 + int(hundredths)) * 10_000_000


def is_host_boot_clock() -> bool:
    """Return whether this process certainly sees the same time since boot as the host does.

    In a container, that clock may be offset; see time_namespaces(7).
    """
    try:
        return _read("/proc/self/timens_offsets").split()[3:] == [b"boottime", b"0", b"0"]
    except OSError:
        return False


def _read(path: str) -> bytes:
    """Read a short file from /proc."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        return os.read(descriptor, 256)
    finally:
        os.close(descriptor)


def monotonic_ns() -> int:
    """Return the monotonic clock in nanoseconds.

    Unlike `now_ns`, it stops while the machine is suspended, so their difference is the time spent suspended.
    """
    return time.clock_gettime_ns(time.CLOCK_MONOTONIC)


def monotonic_us() -> int:
    """Return CLOCK_MONOTONIC in microseconds, the timestamp that systemd needs in a reload notification."""
    return monotonic_ns() // 1000


def wall_ns() -> int:
    """Return the host's wall clock, in nanoseconds since 1970; it may jump either way."""
    return time.time_ns()


def wall_ms() -> int:
    """Return the host's wall clock, in milliseconds since 1970; it may jump either way."""
    return wall_ns() // 1_000_000


def wall_offset_ms() -> int:
    """Return the wall clock minus the boot clock. It changes when the wall clock is stepped."""
    return wall_ms() - now_ns() // 1_000_000


def utc_iso(wall_ms: int) -> str:
    """Format Unix milliseconds as ISO 8601 in UTC: `2026-01-31T12:00:00Z`."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(min(wall_ms, MAX_WALL_MS) // 1000))
