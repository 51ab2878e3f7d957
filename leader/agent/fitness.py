"""What forbids this node to contend, and is it fit to lead, by the operator's command and limits?

An unfit node does not contend, and hands over what it leads. A few bad checks in a row make it unfit
(`fall`), a few good ones fit again (`rise`); at the start the first one decides, and until then the node
does not lead, unless it goes on with what it led before a restart. Every agent reads its vitals, to be
shown.

The limits of a container stand in the first cgroup that it sees. That of a host has none, nor has that of a
container which may use all: then the host's own figures count. Source: the kernel's cgroup-v2.rst,
memory.rst, sched-bwc.rst. Whatever stats a disk may hang for as long as the disk does, so it is read on a
thread.
"""

import asyncio
import contextlib
import math
import os
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import psutil

from leader.agent import subprocesses
from leader.agent.logs import Changes
from leader.agent.scheduling import on_a_thread
from leader.clock import now_ns
from leader.config.model import FitnessConfig
from leader.protocol.events import Cause, ContentionChanged
from leader.protocol.snapshot import VitalsView

ORDER = (Cause.RELEASED, Cause.PAUSED, Cause.UNFIT, Cause.UNGUARDED)
"""Which of several is told: the one that lasts longest."""

BEFORE = {Cause.RELEASED: "", Cause.PAUSED: "paused ", Cause.UNFIT: "unfit: ", Cause.UNGUARDED: "unfit: "}
"""What stands before a reason where it is told alone."""


class Contention:
    """Whether this node contends, and why it does not."""

    def __init__(self, feed: Callable[[ContentionChanged], None]) -> None:
        """`feed` tells all elections."""
        self._feed = feed
        self._reasons: dict[Cause, str] = {}

    @property
    def reasons(self) -> Mapping[Cause, str]:
        """All that forbids it now, with the reason of each."""
        return self._reasons

    @property
    def unfit(self) -> str:
        """Why this node is unfit to lead, or nothing."""
        return self._reasons.get(Cause.UNFIT, self._reasons.get(Cause.UNGUARDED, ""))

    def forbid(self, cause: Cause, reason: str) -> None:
        """Let this node contend no more, and hand over what it leads."""
        if self._reasons.get(cause) != reason:
            self._reasons[cause] = reason
            self._tell()

    def allow(self, cause: Cause) -> None:
        """Take back what `forbid` said of this cause."""
        if self._reasons.pop(cause, None) is not None:
            self._tell()

    def _tell(self) -> None:
        for cause in ORDER:
            if cause in self._reasons:
                reason = BEFORE[cause] + self._reasons[cause]
                self._feed(ContentionChanged(allowed=False, reason=reason, cause=cause))
                return
        self._feed(ContentionChanged(allowed=True, reason=""))


CGROUP = Path("/sys/fs/cgroup")
PROC = Path("/proc")
MINUTE_NS = 60_000_000_000
_MEMORY = (
    ("memory.max", "memory.current", "memory.stat", "inactive_file"),
    (
        "memory/memory.limit_in_bytes",
        "memory/memory.usage_in_bytes",
        "memory/memory.stat",
        "total_inactive_file",
    ),
)
"""Limit, use, and how much of that are files that can be dropped at any time: of version 2, and of 1."""


def memory_percent(host_bytes: int) -> float | None:
    """How much of the memory that it may use is in use; None if that is all that the host has."""
    for limit_file, used_file, details_file, droppable in _MEMORY:
        limit = _number(limit_file)
        if limit is not None and 0 < limit < host_bytes:
            details = dict(line.split() for line in _read(details_file).splitlines())
            used = (_number(used_file) or 0) - int(details.get(droppable, 0))
            return round(100 * max(0, used) / limit, 1)
    return None


def processors() -> float | None:
    """How many processors' time it may use, such as 0.5; None if there is no limit."""
    quota, _, period = _read("cpu.max").partition(" ")
    if not quota:
        quota, period = _read("cpu/cpu.cfs_quota_us"), _read("cpu/cpu.cfs_period_us")
    return int(quota) / int(period) if quota.isdigit() and period.isdigit() else None


class Load:
    """How many threads of the container run, or wait to, on average over about a minute, as a host's load."""

    def __init__(self) -> None:
        self._average = 0.0
        self._at_ns: int | None = None

    def average(self) -> float:
        """The average with what runs now; the first time that alone."""
        now, running = now_ns(), _running()
        weight = 1.0 if self._at_ns is None else 1 - math.exp((self._at_ns - now) / MINUTE_NS)
        self._average += weight * (running - self._average)
        self._at_ns = now
        return self._average


def _running() -> int:
    """The threads that run, or wait for a processor or a disk, but for the one that asks."""
    found = 0
    for task in PROC.glob("[0-9]*/task/[0-9]*"):
        with contextlib.suppress(OSError):  # it has ended meanwhile
            state = (task / "stat").read_text(errors="replace").rpartition(") ")[2][:1]
            found += state in ("R", "D") and task.name != str(threading.get_native_id())
    return found


def _number(file: str) -> int | None:
    text = _read(file)
    return int(text) if text.isdigit() else None


def _read(file: str) -> str:
    """What a file of the cgroup says; empty if there is none."""
    try:
        return (CGROUP / file).read_text().strip()
    except OSError:
        return ""


ROOT = "/"
"""The disk that is shown whatever the configuration says."""

KEPT_CHARACTERS = 15
"""So much of a process's name the kernel keeps. Source: proc(5), /proc/pid/comm."""

ENDED = frozenset({psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD})


@dataclass(frozen=True, slots=True)
class Found:
    """What was read. None is what this process may not see, which matters only if it is limited."""

    load_per_cpu: float | None
    memory_percent: float | None
    free_disk_percent: Mapping[str, float]
    failures: Mapping[str, str]
    """Why a disk could not be examined, by its path."""

    def view(self) -> VitalsView | None:
        """For display, if there is all that is shown."""
        if self.load_per_cpu is None or self.memory_percent is None:
            return None
        return VitalsView(self.load_per_cpu, self.memory_percent, dict(self.free_disk_percent))


def read_vitals(paths: Iterable[str], load: Load | None = None) -> Found:
    """The vitals, with the free share of the disks at `/` and at these paths.

    `load` keeps a container's average from one reading to the next.
    """
    free: dict[str, float] = {}
    failures: dict[str, str] = {}
    for path in dict.fromkeys((ROOT, *paths)):
        try:
            free[path] = round(100 - psutil.disk_usage(path).percent, 1)
        except OSError as error:
            failures[path] = error.strerror or str(error)
    load_per_cpu = partial(_load_per_cpu, load or Load())
    return Found(_perhaps(load_per_cpu), _perhaps(_memory_percent), free, failures)


def _load_per_cpu(load: Load) -> float:
    """That of the machine, or of a container beside what it may use."""
    allowed = processors()
    if allowed:
        return round(load.average() / allowed, 2)
    return round(os.getloadavg()[0] / (os.cpu_count() or 1), 2)


def _memory_percent() -> float:
    memory = psutil.virtual_memory()
    of_container = memory_percent(memory.total)
    return float(memory.percent) if of_container is None else of_container


def _perhaps(ask: Callable[[], float]) -> float | None:
    """What the system tells, or None where all but the processes is hidden in /proc."""
    try:
        return ask()
    except OSError:
        return None


def broken_limits(limits: FitnessConfig, found: Found) -> list[str]:
    """What of these vitals is beyond the limits, or cannot be told to be within, a sentence each."""
    load, most_load = found.load_per_cpu, limits.max_load_per_cpu
    memory, most_memory = found.memory_percent, limits.max_memory_percent
    complaints = []
    if most_load is not None and load is None:
        complaints.append(_unseen("load", "max_load_per_cpu", "/proc/loadavg"))
    elif most_load is not None and load is not None and load > most_load:
        complaints.append(f"the load per CPU is {load:g}, more than max_load_per_cpu {most_load:g}")
    if most_memory is not None and memory is None:
        complaints.append(_unseen("memory in use", "max_memory", "/proc/meminfo"))
    elif most_memory is not None and memory is not None and memory > most_memory:
        complaints.append(f"{memory:g}% of the memory is in use, more than max_memory {most_memory:g}%")
    return complaints + list(_too_full(limits.min_free_disk_percent, found))


def _unseen(what: str, key: str, file: str) -> str:
    return (
        f"the {what}, which {key} limits, cannot be read: let the agent see {file} (does its service "
        "set ProcSubset=pid?)"
    )


def _too_full(least_free: Mapping[str, float], found: Found) -> Iterator[str]:
    for path, least in least_free.items():
        if path in found.failures:
            yield f"the disk at {path} cannot be examined: {found.failures[path]}"
        elif (free := found.free_disk_percent[path]) < least:
            yield f"{free:g}% of the disk at {path} is free, less than min_free_disk {least:g}%"


def missing(limits: FitnessConfig) -> list[str]:
    """Which required mounts and processes are not there, a sentence each."""
    found = []
    if limits.required_mounts:
        mounted = {partition.mountpoint for partition in psutil.disk_partitions(all=True)}
        found += [
            f"nothing is mounted at {mount}, which required_mounts names"
            for mount in limits.required_mounts
            if os.path.normpath(mount) not in mounted
        ]
    if limits.required_processes:
        shown = _names_of_processes()
        found += [
            f"no process is called {name}, which required_processes names"
            for name in limits.required_processes
            if not is_called(name, shown)
        ]
    return found


def _names_of_processes() -> set[str]:
    """Of all but those that have ended and are only waited for."""
    processes = (process.info for process in psutil.process_iter(["name", "status"]))
    return {about["name"] for about in processes if about["name"] and about["status"] not in ENDED}


def is_called(name: str, shown: Iterable[str]) -> bool:
    """Whether one is: in full, or by what the kernel keeps, if only that is known or asked for."""
    return any(
        name == one or (name[:KEPT_CHARACTERS] == one[:KEPT_CHARACTERS] and _is_cut(name, one))
        for one in shown
    )


def _is_cut(*names: str) -> bool:
    return min(map(len, names)) == KEPT_CHARACTERS


MS_PER_S = 1000
ONLY_SHOWN_MS = 60_000
"""How often vitals are read, at most, that nothing depends on."""
NOT_YET = "its first fitness check has not ended yet"


class Judgement:
    """Fit or not, by the last checks in a row; `fit` is None before the first, which decides alone."""

    def __init__(self, rise: int, fall: int, *, fit: bool | None) -> None:
        self.fit = fit
        self._needed = {True: rise, False: fall}
        self._in_a_row = 0

    def take(self, *, is_good: bool) -> None:
        """Take in one check."""
        if is_good is self.fit:
            self._in_a_row = 0
            return
        self._in_a_row += 1
        if self.fit is None or self._in_a_row >= self._needed[is_good]:
            self.fit = is_good
            self._in_a_row = 0


class Fitness:
    """The checks of one agent; `vitals` are those of the last one."""

    def __init__(
        self,
        limits: FitnessConfig,
        environment: Mapping[str, str],
        contention: Contention,
        changes: Changes,
        *,
        resumes: bool,
    ) -> None:
        """`environment` is added to the command's own; `resumes`: the process before this one led."""
        self.vitals: VitalsView | None = None
        self._limits = limits
        self._environment = environment
        self._contention = contention
        self._changes = changes
        self._judgement = Judgement(limits.rise, limits.fall, fit=True if resumes else None)
        interval_ms = limits.interval_ms
        if not limits.asks_for_something:
            interval_ms = max(interval_ms, ONLY_SHOWN_MS)
        self._interval_s = interval_ms / MS_PER_S
        self._timeout_s = limits.timeout_ms / MS_PER_S
        self._load = Load()
        self._reading: asyncio.Future[list[str]] | None = None
        self._asking: asyncio.Task[subprocesses.Ended] | None = None

    def begin(self) -> None:
        """Let this node not contend before the first check, if there is anything to check."""
        if self._limits.asks_for_something and self._judgement.fit is None:
            self._contention.forbid(Cause.UNFIT, NOT_YET)

    async def run(self) -> None:
        """Check until cancelled."""
        try:
            while True:
                complaints = await self._complaints()
                if self._limits.asks_for_something:
                    self._judge("; ".join(complaints))
                await asyncio.sleep(self._interval_s)
        finally:
            if self._asking is not None:
                self._asking.cancel()
                await asyncio.wait([self._asking], timeout=subprocesses.PATIENCE_S)

    def _judge(self, complaint: str) -> None:
        was_fit = self._judgement.fit
        self._judgement.take(is_good=not complaint)
        if self._judgement.fit:
            self._contention.allow(Cause.UNFIT)
        elif complaint:
            self._contention.forbid(Cause.UNFIT, complaint)
        if was_fit is False and self._judgement.fit:
            self._changes.tell("fit", "this node is fit to lead again")
        elif was_fit is not False and not self._judgement.fit:
            self._changes.tell("unfit", f"this node is unfit to lead: {complaint}", reason=complaint)

    async def _complaints(self) -> list[str]:
        """All that is wrong, a sentence each; the command and the vitals beside each other."""
        said, read = await asyncio.gather(self._ask_command(), self._read_vitals())
        return said + read

    async def _ask_command(self) -> list[str]:
        """Ask it; while one is left that SIGKILL does not end, as on a dead disk, no second is started."""
        command = self._limits.command
        if not command:
            return []
        if self._asking is None:
            self._asking = asyncio.create_task(
                subprocesses.run(command, self._timeout_s, self._environment, leaves_nothing=True)
            )
        await asyncio.wait([self._asking], timeout=self._timeout_s + subprocesses.PATIENCE_S)
        if not self._asking.done():
            return [f"the fitness command {command[0]} took longer than timeout, and cannot be killed"]
        asking, self._asking = self._asking, None
        try:
            ended = asking.result()
        except OSError as error:
            return [f"the fitness command {command[0]} cannot be started ({error.strerror})"]
        if ended.code == 0:
            return []
        how = "took longer than timeout" if ended.code is None else ended.outcome
        return [f"the fitness command {command[0]} {how}" + (f": {ended.said}" if ended.said else "")]

    async def _read_vitals(self) -> list[str]:
        """Read on a thread; while one hangs, on a disk that does, no second is started."""
        if self._reading is None:
            self._reading = on_a_thread(self._examine)
        await asyncio.wait([self._reading], timeout=self._timeout_s)
        if not self._reading.done():
            return ["the vitals cannot be read within timeout: a disk may hang"]
        reading, self._reading = self._reading, None
        try:
            return reading.result()
        except OSError as error:
            return [f"the vitals cannot be read: {error}"]

    def _examine(self) -> list[str]:
        found = read_vitals(self._limits.min_free_disk_percent, self._load)
        self.vitals = found.view()
        return broken_limits(self._limits, found) + missing(self._limits)
