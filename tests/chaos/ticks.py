"""A fast simulated crontab that calls `leader once` on every node at each tick and records job starts.

The jobs rotate, so each job's ticks are further apart than its gap. A job records its own tick and node.
"""

import os
import subprocess
import threading
from itertools import count
from pathlib import Path
from typing import Self

from leader.base.clock import now_ns
from tests.chaos.history import NS_PER_S, JobStart, Tick
from tests.chaos.lab import Lab

PERIOD_S = 4.0
JOBS = 7
"""Each job therefore runs every 28 s."""
GAP_S, WAIT_S = 22, 8
"""The gap allows for a late call; the wait allows for two or three leader changes."""
END_WITHIN_S = WAIT_S + 20.0
JOB = """#!/bin/sh
echo "$1 $2" >> {starts}
"""
"""The shell appends the line in one write, so no start is lost or partly written."""


class TickGenerator:
    """A context manager that generates ticks in a thread."""

    def __init__(self, lab: Lab, directory: Path) -> None:
        self.ticks: list[Tick] = []
        self._lab = lab
        self._job = directory / "job"
        self._file = directory / "starts"
        self._file.touch()
        self._job.write_text(JOB.format(starts=self._file))
        self._job.chmod(0o755)
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._turn)
        self._running: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Stop generating ticks and wait for all calls to exit."""
        self._over.set()
        self._thread.join()
        for process in self._running:
            process.wait(END_WITHIN_S)

    @property
    def starts(self) -> list[JobStart]:
        """Return the starts that the jobs recorded."""
        words = (line.split() for line in self._file.read_text().splitlines())
        return [JobStart(int(number), node) for number, node in words]

    def _turn(self) -> None:
        for number in count():
            if self._over.wait(PERIOD_S):
                return
            tick = Tick(number, f"job{number % JOBS}", now_ns(), WAIT_S * NS_PER_S)
            self.ticks.append(tick)
            self._running = [process for process in self._running if process.poll() is None]
            for node in self._lab.nodes.values():
                self._running.append(self._call(tick, node.name))

    def _call(self, tick: Tick, name: str) -> "subprocess.Popen[bytes]":
        node = self._lab.nodes[name]
        options = ("--gap", f"{GAP_S}s", "--wait", f"{WAIT_S}s", "--", str(self._job), str(tick.number), name)
        with (self._lab.directory / "once.log").open("ab") as log:
            return subprocess.Popen(
                node.command("once", tick.job, *options),
                env=node.base_environment() | node.environment | {"LEADER_SOCKET": os.fspath(node.socket)},
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=self._lab.group.id,
            )
