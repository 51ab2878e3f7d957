"""Load, memory, disk, mount and process checks for this machine or container.

A container's limits are in the root cgroup that it sees. Without limits there, the host's figures apply.
Source: the kernel's cgroup-v2.rst, memory.rst and sched-bwc.rst.
"""

import contextlib
import math
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from pathlib import Path

import psutil

from leader.base.clock import now_ns
from leader.base.durations import MINUTE_NS
from leader.base.files import read_stripped
from leader.base.immutable import immutable
from leader.base.snapshot import HostResourceUsage
from leader.config.model import HealthCheckConfig
from leader.errors import describe_error

CGROUP = Path("/sys/fs/cgroup")
PROC = Path("/proc")
_MEMORY = (
    ("memory.max", "memory.current", "memory.stat", "inactive_file"),
    (
        "memory/memory.limit_in_bytes",
        "memory/memory.usage_in_bytes",
        "memory/memory.stat",
        "total_inactive_file",
    ),
)
"""The limit, usage and statistics files and the key of reclaimable cache, for cgroup v2 and v1."""


def memory_percent(host_bytes: int) -> float | None:
    """Return the container's memory usage as a percentage of its cgroup limit.

    Return None if there is no limit, or if the limit is at least `host_bytes`, the host's total RAM.
    """
    for limit_file, used_file, details_file, reclaimable in _MEMORY:
        limit = _read_number(limit_file)
        if limit is not None and 0 < limit < host_bytes:
            details = dict(line.split() for line in read_stripped(CGROUP / details_file).splitlines())
            used = (_read_number(used_file) or 0) - int(details.get(reclaimable, 0))
            return round(100 * max(0, used) / limit, 1)
    return None


def cpu_quota() -> float | None:
    """Return the cgroup's CPU quota in cores, such as 0.5, or None if it has none."""
    quota, _, period = read_stripped(CGROUP / "cpu.max").partition(" ")
    if not quota:
        quota, period = (
            read_stripped(CGROUP / "cpu/cpu.cfs_quota_us"),
            read_stripped(CGROUP / "cpu/cpu.cfs_period_us"),
        )
    return int(quota) / int(period) if quota.isdigit() and period.isdigit() else None


class ContainerLoadAverage:
    """A one-minute load average computed from the container's own runnable threads."""

    def __init__(self) -> None:
        self._average = 0.0
        self._at_ns: int | None = None

    def average(self) -> float:
        """Sample the runnable threads and return the updated moving average."""
        now, running = now_ns(), _count_runnable_threads()
        weight = 1.0 if self._at_ns is None else 1 - math.exp((self._at_ns - now) / MINUTE_NS)
        self._average += weight * (running - self._average)
        self._at_ns = now
        return self._average


def _count_runnable_threads() -> int:
    """Count the threads that run or wait for a CPU or disk, excluding the calling thread."""
    count = 0
    for task in PROC.glob("[0-9]*/task/[0-9]*"):
        with contextlib.suppress(OSError):  # the thread has exited
            state = (task / "stat").read_text(errors="replace").rpartition(") ")[2][:1]
            count += state in ("R", "D") and task.name != str(threading.get_native_id())
    return count


def _read_number(file: str) -> int | None:
    text = read_stripped(CGROUP / file)
    return int(text) if text.isdigit() else None


ROOT = "/"
"""This disk is always reported, whatever the configuration."""

MAX_PROCESS_NAME_LENGTH = 15
"""The kernel truncates process names to this length. Source: proc(5), /proc/pid/comm."""

DEAD_STATUSES = frozenset({psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD})


@immutable
class ResourceUsageSample:
    """One sample of load, memory and disk space. None marks a value hidden from this process."""

    load_per_cpu: float | None
    memory_percent: float | None
    free_disk_percent: Mapping[str, float]
    failures: Mapping[str, str]
    """Error messages for the disks that could not be read, by path."""

    def view(self) -> HostResourceUsage | None:
        """Return the sample for display, or None if load or memory is unknown."""
        if self.load_per_cpu is None or self.memory_percent is None:
            return None
        return HostResourceUsage(self.load_per_cpu, self.memory_percent, dict(self.free_disk_percent))


def read_vitals(paths: Iterable[str], load: ContainerLoadAverage | None = None) -> ResourceUsageSample:
    """Sample the load, memory usage, and free disk space at `/` and the given paths.

    `load` carries a container's load average from one sample to the next.
    """
    free: dict[str, float] = {}
    failures: dict[str, str] = {}
    for path in dict.fromkeys((ROOT, *paths)):
        try:
            free[path] = round(100 - psutil.disk_usage(path).percent, 1)
        except OSError as error:
            failures[path] = describe_error(error, path)
    load_per_cpu = partial(_load_per_cpu, load or ContainerLoadAverage())
    return ResourceUsageSample(_read_optional(load_per_cpu), _read_optional(_memory_percent), free, failures)


def _load_per_cpu(load: ContainerLoadAverage) -> float:
    """Return the load average divided by the container's CPU quota or the host's CPU count."""
    allowed = cpu_quota()
    if allowed:
        return round(load.average() / allowed, 2)
    return round(os.getloadavg()[0] / (os.cpu_count() or 1), 2)


def _memory_percent() -> float:
    memory = psutil.virtual_memory()
    of_container = memory_percent(memory.total)
    return float(memory.percent) if of_container is None else of_container


def _read_optional(read: Callable[[], float]) -> float | None:
    """Call `read` for a system metric; return None if a restricted /proc mount hides that metric."""
    try:
        return read()
    except OSError:
        return None


def check_limits(limits: HealthCheckConfig, sample: ResourceUsageSample) -> list[str]:
    """Return a message for each load, memory or disk limit that is exceeded or cannot be checked."""
    load, max_load = sample.load_per_cpu, limits.max_load_per_cpu
    memory, max_memory = sample.memory_percent, limits.max_memory_percent
    problems = []
    if max_load is not None and load is None:
        problems.append(_unreadable_message("load", "max_load_per_cpu", "/proc/loadavg"))
    elif max_load is not None and load is not None and load > max_load:
        problems.append(f"the load per CPU is {load:g}, more than max_load_per_cpu {max_load:g}")
    if max_memory is not None and memory is None:
        problems.append(_unreadable_message("memory in use", "max_memory", "/proc/meminfo"))
    elif max_memory is not None and memory is not None and memory > max_memory:
        problems.append(f"{memory:g}% of the memory is in use, more than max_memory {max_memory:g}%")
    return problems + list(_check_disks(limits.min_free_disk_percent, sample))


def _unreadable_message(metric: str, key: str, file: str) -> str:
    return (
        f"the {metric}, which {key} limits, cannot be read: let the agent see {file} (does its service "
        "set ProcSubset=pid?)"
    )


def _check_disks(min_free: Mapping[str, float], sample: ResourceUsageSample) -> Iterator[str]:
    for path, min_percent in min_free.items():
        if path in sample.failures:
            yield f"the disk at {path} cannot be examined: {sample.failures[path]}"
        elif (free := sample.free_disk_percent[path]) < min_percent:
            yield f"{free:g}% of the disk at {path} is free, less than min_free_disk {min_percent:g}%"


def mount_points() -> set[str]:
    """Return the paths at which something is mounted, including single files."""
    return {partition.mountpoint for partition in psutil.disk_partitions(all=True)}


def check_requirements(limits: HealthCheckConfig) -> list[str]:
    """Return a message for each required mount or process that is missing."""
    problems = []
    if limits.required_mounts:
        mounted = mount_points()
        problems += [
            f"nothing is mounted at {mount}, which required_mounts names"
            for mount in limits.required_mounts
            if os.path.normpath(mount) not in mounted
        ]
    if limits.required_processes:
        process_names = _process_names()
        problems += [
            f"no process is called {name}, which required_processes names"
            for name in limits.required_processes
            if not has_process_name(name, process_names)
        ]
    return problems


def _process_names() -> set[str]:
    """Return the names of all processes except zombies."""
    processes = (process.info for process in psutil.process_iter(["name", "status"]))
    return {info["name"] for info in processes if info["name"] and info["status"] not in DEAD_STATUSES}


def has_process_name(name: str, process_names: Iterable[str]) -> bool:
    """Return whether `name` is in `process_names`, whose long entries the kernel may have truncated."""
    truncated = name[:MAX_PROCESS_NAME_LENGTH]
    return any(each in (name, truncated) or each[:MAX_PROCESS_NAME_LENGTH] == name for each in process_names)
