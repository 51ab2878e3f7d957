"""A cron emulator with arbitrary intervals, which starts every node's line at each tick.

Lines run through `/bin/sh -c` in cron's minimal environment when the node's wall clock reaches the tick, so
clock skew starts them earlier or later. Like a crontab, the emulator knows nothing about `leader` except its
directory in PATH and its socket.
"""

import heapq
import os
import subprocess
import threading
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from leader.base.clock import now_ns
from leader.election.rules.events import Instant

NS_PER_S = 1_000_000_000
POLL_INTERVAL_S = 0.05
JOB = """#!/bin/sh
echo "$1 $2 $TICK $NODE" >> {starts}
"""
"""A single write with O_APPEND, so that no line is lost or torn."""


@dataclass(frozen=True, slots=True)
class Tick:
    """One tick of one job under one of the compared guard methods (`way`)."""

    way: str
    job: str
    number: int


@dataclass(frozen=True, slots=True)
class CronLineResult:
    """The result of one node's line: its exit code and the output that cron would have mailed."""

    tick: Tick
    node: str
    code: int
    mail: str


class CallbackScheduler:
    """Runs scheduled callbacks in order, in the thread that calls `run`."""

    def __init__(self) -> None:
        self.latest_ns = 0
        """The maximum delay of any callback."""
        self._deeds: list[tuple[Instant, int, Callable[[], None]]] = []
        self._order = count()
        self._never = threading.Event()

    def at(self, moment: Instant, deed: Callable[[], None]) -> None:
        """Schedule a callback at an absolute time."""
        heapq.heappush(self._deeds, (moment, next(self._order), deed))

    def after(self, seconds: float, deed: Callable[[], None]) -> None:
        """Schedule a callback after a delay."""
        self.at(now_ns() + int(seconds * NS_PER_S), deed)

    def run(self, tend: Callable[[], None]) -> None:
        """Run callbacks until none is left, calling `tend` while waiting."""
        while self._deeds:
            left_ns = self._deeds[0][0] - now_ns()
            if left_ns > 0:
                tend()
                self._never.wait(min(POLL_INTERVAL_S, left_ns / NS_PER_S))
                continue
            self.latest_ns = max(self.latest_ns, -left_ns)
            heapq.heappop(self._deeds)[2]()


class Ticker:
    """Starts crontab lines, records their results, and counts the starts that the jobs logged."""

    def __init__(self, directory: Path, programs: Path, sockets: Mapping[str, Path], group: int) -> None:
        """Create the job script. `sockets` is keyed by node name; lines run in the process group `group`."""
        self.job = directory / "job"
        """The script that each line runs, with the guard method and job name as arguments."""
        self.ended: list[CronLineResult] = []
        self._starts = directory / "starts"
        self._sockets = sockets
        self._path = f"/usr/bin:/bin:{programs}"
        self._group = group
        self._running: list[tuple[Tick, str, subprocess.Popen[str]]] = []
        self._starts.touch()
        self.job.write_text(JOB.format(starts=self._starts))
        self.job.chmod(0o755)

    def start(self, line: str, tick: Tick, node: str) -> None:
        """Start one node's line for this tick, as cron does."""
        process = subprocess.Popen(
            ["/bin/sh", "-c", line],
            env=self._environment(tick, node),
            cwd="/",
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            process_group=self._group,
        )
        self._running.append((tick, node, process))

    def _environment(self, tick: Tick, node: str) -> dict[str, str]:
        """Return cron's default environment, the node's socket, and the values that the job logs."""
        cron = {"HOME": "/", "LOGNAME": "root", "SHELL": "/bin/sh", "PATH": self._path}
        return {
            **cron,
            "LEADER_SOCKET": os.fspath(self._sockets[node]),
            "TICK": str(tick.number),
            "NODE": node,
        }

    def tend(self) -> None:
        """Record the results of finished lines."""
        for item in tuple(self._running):
            tick, node, process = item
            if process.poll() is not None:
                self._running.remove(item)
                mail, _ = process.communicate()
                self.ended.append(CronLineResult(tick, node, process.returncode, mail))

    def is_idle(self) -> bool:
        """Return whether every started line has finished."""
        self.tend()
        return not self._running

    def starts(self) -> Counter[Tick]:
        """Count the starts of each job at each tick."""
        words = (line.split() for line in self._starts.read_text().splitlines())
        return Counter(Tick(way, job, int(number)) for way, job, number, _ in words)

    def nodes_of(self, tick: Tick) -> list[str]:
        """Return the nodes that started this tick's job, in log order."""
        words = (line.split() for line in self._starts.read_text().splitlines())
        return [node for way, job, number, node in words if Tick(way, job, int(number)) == tick]

    def mails_of(self, tick: Tick) -> list[CronLineResult]:
        """Return the results of this tick's lines."""
        return [ended for ended in self.ended if ended.tick == tick]
