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

from leader.base import clock
from leader.base.clock import SECOND_NS
from leader.base.immutable import immutable
from leader.demo.nodes import DemoNode, clean_environment

RECENT_TICKS = 60


@immutable
class DemoRunTotals:
    """Statistics on how often the demo job ran.

    `ticks` counts the scheduled runs, and `runs` counts the actual executions on all nodes.
    `duplicates` counts the scheduled runs that executed more than once. `missed` counts the scheduled runs
    that never executed.
    """

    ticks: int
    runs: int
    duplicates: int
    missed: int


@dataclass(slots=True)
class DemoJobRunLog:
    """A log of which nodes executed each scheduled run (tick) of the demo job; runs are numbered from 0."""

    _nodes: dict[int, list[str]] = field(default_factory=dict)
    _runs: Counter[str] = field(default_factory=Counter)

    def add(self, lines: Iterable[str]) -> None:
        """Record executions from the demo job's output; each line holds a node name and a run number."""
        for line in lines:
            node, tick = line.split()
            self._nodes.setdefault(int(tick), []).append(node)
            self._runs[node] += 1

    def nodes(self, tick: int) -> list[str]:
        """Return the nodes that executed scheduled run number `tick`, in the order of their output."""
        return self._nodes.get(tick, [])

    def runs_of(self, node: str) -> int:
        """Return the total number of runs on a node."""
        return self._runs[node]

    def count(self, ticks: Iterable[int]) -> DemoRunTotals:
        """Count the executions, duplicates and misses of the scheduled runs whose numbers are in `ticks`."""
        run_counts = [len(self.nodes(tick)) for tick in ticks]
        return DemoRunTotals(
            ticks=len(run_counts),
            runs=sum(run_counts),
            duplicates=sum(1 for runs in run_counts if runs > 1),
            missed=run_counts.count(0),
        )


TICK_NS = 250_000_000
GUARDED_LINE = '"$@" is-leader 2>/dev/null && echo "$NODE $TICK" >>"$FILE"'
COMPOUND_LINE = 'cd "$PLACE" && echo "$LEADER_NODE" >>line; echo "$LEADER_NODE" >>line'
"""A crontab line with two commands, for `leader-once`."""
FAILING_ATTEMPTS = 2
RETRIED_LINE = (
    "LEADER_JOB=upload LEADER_RETRIES=3 LEADER_RETRY_DELAY=200ms; "
    f'echo "$LEADER_NODE" >>"$PLACE/attempts"; [ "$LEADER_ATTEMPT" -gt {FAILING_ATTEMPTS} ]'
)
"""A crontab line whose first attempts fail, for `leader-once`."""
MIN_GAP_NS = TICK_NS // 2
"""The minimum time between the end of one tick and the start of the next."""
TICK_MARGIN_NS = MIN_GAP_NS // 2
"""The minimum time until the next tick for `is_between_ticks` to be true."""


def script_command(program: str, *fallback_args: str) -> list[str]:
    """Return the command line that starts `program` from the current Python environment.

    If `program` is not installed there, the command line runs Python with `fallback_args` instead.
    """
    script = Path(sys.executable).with_name(program)
    return [str(script)] if script.is_file() else [sys.executable, *fallback_args]


class DemoCronScheduler:
    """The demo's substitute for cron: a thread that starts the job on every node at a fixed interval."""

    def __init__(self, nodes: Sequence[DemoNode], file: Path) -> None:
        file.touch()
        self._nodes = nodes
        self._file = file
        self._group = 0
        self._command = script_command("leader", "-m", "leader")
        self._environment = clean_environment()
        self._lock = threading.Lock()
        self._started = 0
        self._finished = 0
        self._offset = 0
        self._next_ns = clock.now_ns()
        self._tally = DemoJobRunLog()
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="crontab")

    @property
    def started(self) -> int:
        """The number of scheduled runs started so far, which is also the index of the next one."""
        return self._started

    @property
    def finished(self) -> int:
        """The number of scheduled runs that have finished on every node."""
        return self._finished

    def tally(self) -> DemoJobRunLog:
        """Read new job output and return the record of all runs so far."""
        with self._lock, self._file.open() as file:
            file.seek(self._offset)
            text = file.read()
            complete = text.rpartition("\n")[0]
            self._tally.add(complete.splitlines())
            self._offset += len(complete.encode()) + bool(complete)
            return self._tally

    def count(self) -> DemoRunTotals:
        """Count the executions, duplicates and misses of all finished scheduled runs."""
        finished = self._finished
        return self.tally().count(range(finished))

    def is_between_ticks(self) -> bool:
        """Return whether no job is running or about to start."""
        return self._finished == self._started and self._next_ns - clock.now_ns() > TICK_MARGIN_NS

    def start(self, group: int) -> None:
        """Start scheduling jobs in process group `group`."""
        self._group = group
        self._next_ns = clock.now_ns()
        self._thread.start()

    def stop(self) -> None:
        """Stop scheduling and wait for the running jobs to exit."""
        self._stopping.set()
        if self._thread.ident is not None:
            self._thread.join()

    def start_line(self, line: str) -> list[subprocess.Popen[bytes]]:
        """Start a sample crontab line on all nodes at once, through `leader-once`."""
        shell = script_command("leader-once", "-c", "from leader.__main__ import shell; shell()")
        variables = {"PLACE": str(self._file.parent)}
        return [self._start([*shell, "-c", line], node, variables) for node in self._nodes]

    def recorded_nodes(self, file_name: str) -> list[str]:
        """Return the node names that a sample crontab line has appended to this file."""
        file = self._file.with_name(file_name)
        return file.read_text().split() if file.exists() else []

    def _run(self) -> None:
        while not self._stopping.wait(max(0, self._next_ns - clock.now_ns()) / SECOND_NS):
            self._started += 1
            jobs = [self._spawn(node, self._finished) for node in self._nodes]
            for job in jobs:
                job.wait()
            self._next_ns = max(self._next_ns + TICK_NS, clock.now_ns() + MIN_GAP_NS)
            self._finished = self._started

    def _spawn(self, node: DemoNode, tick: int) -> subprocess.Popen[bytes]:
        variables = {"NODE": node.name, "TICK": str(tick), "FILE": str(self._file)}
        return self._start(["/bin/sh", "-c", GUARDED_LINE, "sh", *self._command], node, variables)

    def _start(
        self, command: list[str], node: DemoNode, variables: dict[str, str]
    ) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env={**self._environment, **variables, "LEADER_SOCKET": str(node.socket)},
            process_group=self._group,
        )
