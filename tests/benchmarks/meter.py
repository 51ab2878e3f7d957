"""Meters for a process's memory, CPU and wakeups.

Linux only: CPU time comes from the kernel's per-process clock, in nanoseconds, since 10 ms ticks are too
coarse for an idle agent.
"""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from leader.base.clock import now_ns

SCHEDULED = 2
"""The clock type for scheduler-accounted CPU time (clock_getcpuclockid(3))."""


@dataclass(frozen=True, slots=True)
class Memory:
    """Resident and proportional set size, in MB (a million bytes)."""

    rss: float
    pss: float


@dataclass(slots=True)
class ProcessUsage:
    """CPU usage in percent of a core, and wakeups per second; set when the block exits."""

    cpu: float = 0.0
    wakeups: float = 0.0


def memory(pid: int) -> Memory:
    """Return a process's current memory usage."""
    text = Path(f"/proc/{pid}/smaps_rollup").read_text()
    rss, pss = (re.search(rf"^{name}: +(\d+) kB", text, re.MULTILINE) for name in ("Rss", "Pss"))
    assert rss
    assert pss
    return Memory(int(rss[1]) * 1024 / 1e6, int(pss[1]) * 1024 / 1e6)


def peak_rss_mb(pid: int) -> float:
    """Return a process's largest resident set size since its last `exec`."""
    found = re.search(r"^VmHWM:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text(), re.MULTILINE)
    assert found
    return int(found[1]) * 1024 / 1e6


def cpu_ns(pid: int) -> int:
    """Return a process's CPU time, including threads that have exited."""
    return time.clock_gettime_ns(~pid << 3 | SCHEDULED)


def switches(pid: int) -> int:
    """Count the voluntary and involuntary context switches of a process's threads."""
    total = 0
    for status in Path(f"/proc/{pid}/task").glob("*/status"):
        total += sum(map(int, re.findall(r"ctxt_switches:\t(\d+)", status.read_text())))
    return total


@contextmanager
def measure_usage(pid: int) -> Iterator[ProcessUsage]:
    """Measure a process's resource usage during the block."""
    used, began, cpu, before = ProcessUsage(), now_ns(), cpu_ns(pid), switches(pid)
    yield used
    seconds = (now_ns() - began) / 1e9
    used.cpu = (cpu_ns(pid) - cpu) / 1e9 / seconds * 100
    used.wakeups = (switches(pid) - before) / seconds
