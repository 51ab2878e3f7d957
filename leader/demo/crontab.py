"""The demo's fast substitute for cron, and the record of which node ran each tick.

At each tick every node runs `leader is-leader && job` in a shell, whether or not its agent is alive. The job
appends its node and tick to a shared file. A slow tick delays the next one, so there is always a gap.
"""

import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from leader import clock
from leader.clock import SECOND_NS
from leader.demo.nodes import Node, clean_environment

RECENT_TICKS = 60


@dataclass(frozen=True, slots=True)
class Count:
    """Totals of ticks and runs.

    `duplicates` counts the ticks that ran more than once, on any nodes; `missed` those that did not run.
    """

    ticks: int
    runs: int
    doubles: int
    idle: int


@dataclass(slots=True)
class RunCount:
    """The nodes that ran each tick; ticks are numbered from 0."""

    _nodes: dict[int, list[str]] = field(default_factory=dict)
    _runs: Counter[str] = field(default_factory=Counter)

    def add(self, lines: Iterable[str]) -> None:
        """Record the jobs' output lines, each of the form `node tick`."""
        for line in lines:
            node, tick = line.split()
            self._nodes.setdefault(int(tick), []).append(node)
            self._runs[node] += 1

    def nodes(self, tick: int) -> list[str]:
        """Return the nodes that ran a tick, in the order of their output."""
        return self._nodes.get(tick, [])

    def runs_of(self, node: str) -> int:
        """Return the total number of runs on a node."""
        return self._runs[node]

    def count(self, ticks: Iterable[int]) -> Count:
        """Count the runs, duplicates and misses among these ticks."""
        each = [len(self.nodes(tick)) for tick in ticks]
        return Count(
            ticks=len(each),
            runs=sum(each),
            doubles=sum(1 for runs in each if runs > 1),
            idle=each.count(0),
        )


TICK_NS = 250_000_000
LINE = '"$@" is-leader 2>/dev/null && echo "$NODE $TICK" >>"$FILE"'
WHOLE = 'cd "$PLACE" && echo "$LEADER_NODE" >>line; echo "$LEADER_NODE" >>line'
"""A crontab line with two commands, for `leader-once`."""
REST_NS = TICK_NS // 2
"""The minimum time between the end of one tick and the start of the next."""
SETTLED_NS = REST_NS // 2
"""The minimum time until the next tick for `is_between_ticks` to be true."""


def installed(program: str, *else_by: str) -> list[str]:
    """Return the command for an installed script, or else for Python with the fallback arguments."""
    script = Path(sys.executable).with_name(program)
    return [str(script)] if script.is_file() else [sys.executable, *else_by]


class Crontab:
    """A cron substitute that starts the job on every node at each tick, from a background thread."""

    def __init__(self, nodes: Sequence[Node], file: Path) -> None:
        file.touch()
        self._nodes = nodes
        self._file = file
        self._group = 0
        self._command = installed("leader", "-m", "leader")
        self._environment = clean_environment()
        self._lock = threading.Lock()
        self._started = 0
        self._finished = 0
        self._read = 0
        self._next_ns = clock.now_ns()
        self._tally = RunCount()
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run, name="crontab")

    @property
    def started(self) -> int:
        """The number of ticks started, which is also the number of the next tick."""
        return self._started

    @property
    def finished(self) -> int:
        """The number of ticks that have finished on every node."""
        return self._finished

    def tally(self) -> RunCount:
        """Read new job output and return the record of all runs so far."""
        with self._lock, self._file.open() as file:
            file.seek(self._read)
            text = file.read()
            whole = text.rpartition("\n")[0]
            self._tally.add(whole.splitlines())
            self._read += len(whole.encode()) + bool(whole)
            return self._tally

    def count(self) -> Count:
        """Return the totals of all finished ticks."""
        finished = self._finished
        return self.tally().count(range(finished))

    def is_between_ticks(self) -> bool:
        """Return whether no job is running and the next tick is not imminent."""
        return self._finished == self._started and self._next_ns - clock.now_ns() > SETTLED_NS

    def start(self, group: int) -> None:
        """Start scheduling jobs in process group `group`."""
        self._group = group
        self._next_ns = clock.now_ns()
        self._thread.start()

    def stop(self) -> None:
        """Stop scheduling and wait for the running jobs to exit."""
        self._ends.set()
        if self._thread.ident is not None:
            self._thread.join()

    def call_line(self) -> list[subprocess.Popen[bytes]]:
        """Start `leader-once` with the compound line on every node at the same time."""
        shell = installed("leader-once", "-c", "from leader.__main__ import shell; shell()")
        place = {"PLACE": str(self._file.parent)}
        return [self._start([*shell, "-c", WHOLE], node, place) for node in self._nodes]

    def ran_line(self) -> list[str]:
        """Return the node that ran each command of the compound line."""
        file = self._file.with_name("line")
        return file.read_text().split() if file.exists() else []

    def _run(self) -> None:
        while not self._ends.wait(max(0, self._next_ns - clock.now_ns()) / SECOND_NS):
            self._started += 1
            jobs = [self._spawn(node, self._finished) for node in self._nodes]
            for job in jobs:
                job.wait()
            self._next_ns = max(self._next_ns + TICK_NS, clock.now_ns() + REST_NS)
            self._finished = self._started

    def _spawn(self, node: Node, tick: int) -> subprocess.Popen[bytes]:
        mine = {"NODE": node.name, "TICK": str(tick), "FILE": str(self._file)}
        return self._start(["/bin/sh", "-c", LINE, "sh", *self._command], node, mine)

    def _start(self, command: list[str], node: Node, mine: dict[str, str]) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env={**self._environment, **mine, "LEADER_SOCKET": str(node.socket)},
            process_group=self._group,
        )
