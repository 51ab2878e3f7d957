"""The demo's fast substitute for cron, and the record of which node ran each tick.

At each tick every node starts one job under each guard, whether or not its agent is alive. The job appends
its guard, node and tick to a shared file. A slow `is-leader` delays the next tick, so there is always a gap.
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
from leader.display.demo import DemoGuardRow, DemoTick

ONCE, IS_LEADER = GUARDS = ("leader-once", "is-leader &&")


def summarize_ticks(guard: str, ticks: Sequence[DemoTick]) -> DemoGuardRow:
    """Count a guard's scheduled runs by outcome."""
    not_started = [tick for tick in ticks if not tick.nodes]
    waiting = sum(tick.has_active_call for tick in not_started)
    return DemoGuardRow(
        guard=guard,
        due=len(ticks),
        ran_once=sum(len(tick.nodes) == 1 for tick in ticks),
        waiting=waiting,
        lost=len(not_started) - waiting,
        ran_twice=sum(len(tick.nodes) > 1 for tick in ticks),
    )


TICK_NS = SECOND_NS
JOB = 'echo "$GUARD,$NODE,$TICK" >>"$FILE"'
IS_LEADER_LINE = f'"$@" is-leader && {JOB}'
ONCE_JOBS = 60
"""The ticks rotate through this many job names, so each job is due once a minute, as under cron."""
ONCE_GAP = "LEADER_GAP=20s"
"""Shortens the wait for a leader from 30 s to 10 s, so that a lost run does not delay the demo."""
FAILING_ATTEMPTS = 2
RETRIED_LINE = (
    "LEADER_JOB=upload LEADER_RETRIES=3 LEADER_RETRY_DELAY=200ms; "
    f'echo "$LEADER_NODE" >>"$PLACE/attempts"; [ "$LEADER_ATTEMPT" -gt {FAILING_ATTEMPTS} ]'
)
"""A crontab line whose first attempts fail, for `leader-once`."""
MIN_GAP_NS = TICK_NS // 4
"""The minimum time between the end of one tick and the start of the next."""
TICK_MARGIN_NS = MIN_GAP_NS // 2
"""The minimum time until the next tick for `is_between_ticks` to be true."""


def script_command(program: str, *fallback_args: str) -> list[str]:
    """Return the command line that starts `program` from the current Python environment.

    If `program` is not installed there, the command line runs Python with `fallback_args` instead.
    """
    script = Path(sys.executable).with_name(program)
    return [str(script)] if script.is_file() else [*python_command(), *fallback_args]


class DemoCronScheduler:
    """The demo's substitute for cron: a thread that starts the jobs on every node at a fixed interval."""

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
        self._nodes_by_run: dict[tuple[str, int], list[str]] = {}
        self._once_calls: list[tuple[int, subprocess.Popen[bytes]]] = []
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="crontab")

    @property
    def started(self) -> int:
        """The number of scheduled runs started so far, which is also the index of the next one."""
        return self._started

    @property
    def finished(self) -> int:
        """The number of scheduled runs whose `is-leader` lines have finished on every node."""
        return self._finished

    def ticks(self, guard: str, numbers: range) -> list[DemoTick]:
        """Return the current state of these scheduled runs, which must be below `finished`."""
        with self._lock:
            # Poll before reading: a call that ends in between must not look like a lost run.
            self._once_calls = [(tick, call) for tick, call in self._once_calls if call.poll() is None]
            active = {tick for tick, _ in self._once_calls if guard == ONCE}
            self._read_new_runs()
            return [DemoTick(tuple(self._nodes_by_run.get((guard, n), ())), n in active) for n in numbers]

    def totals(self, first: int = 0) -> list[DemoGuardRow]:
        """Count each guard's scheduled runs from number `first` on."""
        numbers = range(first, self._finished)
        return [summarize_ticks(guard, self.ticks(guard, numbers)) for guard in GUARDS]

    def _read_new_runs(self) -> None:
        with self._file.open() as file:
            file.seek(self._offset)
            complete = file.read().rpartition("\n")[0]
        self._offset += len(complete.encode()) + bool(complete)
        for line in complete.splitlines():
            guard, node, tick = line.split(",")
            self._nodes_by_run.setdefault((guard, int(tick)), []).append(node)

    def is_between_ticks(self) -> bool:
        """Return whether no `is-leader` line is running or about to start."""
        return self._finished == self._started and self._next_ns - clock.now_ns() > TICK_MARGIN_NS

    def start(self, group: int) -> None:
        """Start scheduling jobs in process group `group`."""
        self._group = group
        self._next_ns = clock.now_ns()
        self._thread.start()

    def stop(self) -> None:
        """Stop scheduling and kill the calls that still wait for a leader."""
        self._stopping.set()
        if self._thread.ident is not None:
            self._thread.join()
        for _, call in self._once_calls:
            call.kill()
            call.wait()

    def start_line(self, line: str, **variables: str) -> list[subprocess.Popen[bytes]]:
        """Start a crontab line on all nodes at once, through `leader-once`."""
        shell = script_command("leader-once", "-c", "from leader.__main__ import shell; shell()")
        variables["PLACE"] = str(self._file.parent)
        return [self._start([*shell, "-c", line], node, variables) for node in self._nodes]

    def recorded_nodes(self, file_name: str) -> list[str]:
        """Return the node names that a sample crontab line has appended to this file."""
        file = self._file.with_name(file_name)
        return file.read_text().split() if file.exists() else []

    def _run(self) -> None:
        while not self._stopping.wait(max(0, self._next_ns - clock.now_ns()) / SECOND_NS):
            self._started += 1
            self._run_tick(self._finished)
            self._next_ns = max(self._next_ns + TICK_NS, clock.now_ns() + MIN_GAP_NS)
            self._finished = self._started

    def _run_tick(self, tick: int) -> None:
        """Start both lines on every node. Wait only for `is-leader`, since `leader-once` may wait long."""
        variables = {"TICK": str(tick), "FILE": str(self._file)}
        command = ["/bin/sh", "-c", IS_LEADER_LINE, "sh", *self._command]
        checks = [self._start(command, node, {**variables, "GUARD": IS_LEADER}) for node in self._nodes]
        line = f"LEADER_JOB=job-{tick % ONCE_JOBS} {ONCE_GAP}; {JOB}"
        calls = self.start_line(line, GUARD=ONCE, **variables)
        with self._lock:
            self._once_calls += [(tick, call) for call in calls]
        for check in checks:
            check.wait()

    def _start(
        self, command: list[str], node: DemoNode, variables: dict[str, str]
    ) -> subprocess.Popen[bytes]:
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            env={**self._environment, **variables, "NODE": node.name, "LEADER_SOCKET": str(node.socket)},
            process_group=self._group,
        )
