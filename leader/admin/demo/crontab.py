"""The demo's fast substitute for cron, and the record of which node ran each tick.

At each tick every node calls `leader-once`, whether or not its agent is alive. The job appends its node and
tick to a shared file. There is no `is-leader` line, because such a line claims its run only under real cron.
"""

import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

from leader.admin.demo.nodes import DemoNode, clean_environment
from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.base.python_command import python_command
from leader.display.demo import DemoRunTotals, DemoTick


def summarize_ticks(ticks: Sequence[DemoTick]) -> DemoRunTotals:
    """Count scheduled runs by outcome."""
    not_started = [tick for tick in ticks if not tick.nodes]
    waiting = sum(tick.has_active_call for tick in not_started)
    return DemoRunTotals(
        due=len(ticks),
        ran_once=sum(len(tick.nodes) == 1 for tick in ticks),
        waiting=waiting,
        lost=len(not_started) - waiting,
        ran_twice=sum(len(tick.nodes) > 1 for tick in ticks),
    )


TICK_NS = SECOND_NS
JOB = 'echo "$NODE,$TICK" >>"$FILE"'
JOB_NAMES = 60
"""The ticks rotate through this many job names, so each job is due once a minute, as under cron."""
GAP_SETTING = "LEADER_GAP=20s"
"""Shortens the wait for a leader from 30 s to 10 s, so that a lost run does not delay the demo."""
FAILING_ATTEMPTS = 2
RETRIED_LINE = (
    "LEADER_JOB=upload LEADER_RETRIES=3 LEADER_RETRY_DELAY=200ms; "
    f'echo "$LEADER_NODE" >>"$PLACE/attempts"; [ "$LEADER_ATTEMPT" -gt {FAILING_ATTEMPTS} ]'
)
"""A crontab line whose first attempts fail, for `leader-once`."""


def leader_once_command() -> list[str]:
    """Return the command line that starts `leader-once` from the current Python environment."""
    script = Path(sys.executable).with_name("leader-once")
    if script.is_file():
        return [str(script)]
    return [*python_command(), "-c", "from leader.__main__ import shell; shell()"]


class DemoCronScheduler:
    """The demo's substitute for cron: a thread that starts the jobs on every node at a fixed interval."""

    def __init__(self, nodes: Sequence[DemoNode], file: Path) -> None:
        file.touch()
        self._nodes = nodes
        self._file = file
        self._group = 0
        self._environment = clean_environment()
        self._lock = threading.Lock()
        self.started = 0
        """The number of scheduled runs started so far, which is also the index of the next one."""
        self._offset = 0
        self._nodes_by_run: dict[int, list[str]] = {}
        self._calls: list[tuple[int, subprocess.Popen[bytes]]] = []
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="crontab")

    def ticks(self, numbers: range) -> list[DemoTick]:
        """Return the current state of these scheduled runs, which must be below `started`."""
        with self._lock:
            # Poll before reading: a call that ends in between must not look like a lost run.
            self._calls = [(tick, call) for tick, call in self._calls if call.poll() is None]
            active = {tick for tick, _ in self._calls}
            self._read_new_runs()
            return [DemoTick(tuple(self._nodes_by_run.get(n, ())), n in active) for n in numbers]

    def totals(self, first: int = 0) -> DemoRunTotals:
        """Count the scheduled runs from number `first` on."""
        return summarize_ticks(self.ticks(range(first, self.started)))

    def _read_new_runs(self) -> None:
        with self._file.open() as file:
            file.seek(self._offset)
            complete = file.read().rpartition("\n")[0]
        self._offset += len(complete.encode()) + bool(complete)
        for line in complete.splitlines():
            node, tick = line.split(",")
            self._nodes_by_run.setdefault(int(tick), []).append(node)

    def start(self, group: int) -> None:
        """Start scheduling jobs in process group `group`."""
        self._group = group
        self._thread.start()

    def stop(self) -> None:
        """Stop scheduling and kill the calls that still wait for a leader."""
        self._stopping.set()
        if self._thread.ident is not None:
            self._thread.join()
        for _, call in self._calls:
            call.kill()
            call.wait()

    def start_line(self, line: str, **variables: str) -> list[subprocess.Popen[bytes]]:
        """Start a crontab line on all nodes at once, through `leader-once`."""
        environment = {**self._environment, **variables, "PLACE": str(self._file.parent)}
        return [
            subprocess.Popen(
                [*leader_once_command(), "-c", line],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                env={**environment, "NODE": node.name, "LEADER_SOCKET": str(node.socket)},
                process_group=self._group,
            )
            for node in self._nodes
        ]

    def recorded_nodes(self, file_name: str) -> list[str]:
        """Return the node names that a sample crontab line has appended to this file."""
        file = self._file.with_name(file_name)
        return file.read_text().split() if file.exists() else []

    def _run(self) -> None:
        next_ns = clock.now_ns()
        while not self._stopping.wait(max(0, next_ns - clock.now_ns()) / SECOND_NS):
            next_ns = clock.now_ns() + TICK_NS
            tick = self.started
            line = f"LEADER_JOB=job-{tick % JOB_NAMES} {GAP_SETTING}; {JOB}"
            calls = self.start_line(line, TICK=str(tick), FILE=str(self._file))
            with self._lock:
                self._calls += [(tick, call) for call in calls]
                self.started += 1
