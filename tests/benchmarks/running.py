"""Parallel execution of a group's steps, with timeouts and storage of their results.

Each step is a process that appends rows to a file as it measures them. That file becomes the step's results
when it exits, even on failure. Leftover processes are killed.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from leader.base.clock import now_ns, utc_iso, wall_ms
from leader.guards.processes import kill_all
from tests.benchmarks import surroundings
from tests.benchmarks.lease import LEASE_S
from tests.benchmarks.plan import GRACE_S, Group, Step
from tests.benchmarks.results import as_lines, path_of, save_step
from tests.benchmarks.rows import OWN, RECORD, Row, print_progress
from tests.benchmarks.runs import Run

PROGRESS_INTERVAL_S, POLL_INTERVAL_S, STOP_TIMEOUT_S = 120.0, 0.2, 60.0


@dataclass(slots=True)
class Session:
    """Settings shared by all steps of one invocation."""

    out: Path
    quick: bool
    minutes: float | None
    """Overrides the planned duration of each `load` step."""
    whole: str
    machine: str
    versions: str


class StepProcess:
    """The process and output files of one running step."""

    def __init__(self, step: Step, group: Group, session: Session) -> None:
        self._step, self._session = step, session
        self._beside = tuple(other.slug for other in group if other is not step)
        self._began, self._began_ns, self._load = minute(), now_ns(), surroundings.load()
        self._rows = path_of(session.out, step.slug).with_suffix(".part")
        self._complaints = self._rows.with_suffix(".err")
        self._rows.parent.mkdir(parents=True, exist_ok=True)
        self._rows.write_text("")
        minutes = session.minutes if session.minutes and step.program == "load" else None
        self._planned_s = 60 * (minutes or step.planned(quick=session.quick))
        self._late, self._ended_ns = False, 0
        words = [*step.command(quick=session.quick), *(["--minutes", str(minutes)] if minutes else [])]
        command = [sys.executable, "-m", f"tests.benchmarks.{step.program}", *words]
        with self._complaints.open("wb") as complaints:
            self.process = subprocess.Popen(
                command,
                env={**os.environ, RECORD: str(self._rows)},
                stderr=complaints,
                process_group=0,
            )

    def __str__(self) -> str:
        spent_s = (now_ns() - self._began_ns) / 1e9
        return f"{self._step.name}, {spent_s / 60:.0f} of {self._planned_s / 60:.0f} min"

    @property
    def is_alive(self) -> bool:
        """Return whether the process is running; record the end time when it first is not."""
        if self.process.poll() is None:
            return True
        self._ended_ns = self._ended_ns or now_ns()
        return False

    @property
    def left_s(self) -> float:
        """Return the seconds left until the timeout."""
        return 2 * self._planned_s + GRACE_S - (now_ns() - self._began_ns) / 1e9

    def end(self, *, late: bool = False) -> None:
        """Interrupt the step so that it can clean up, and kill it if it does not exit in time."""
        self._late |= late
        if self.process.poll() is None:
            os.killpg(self.process.pid, signal.SIGINT)
            try:
                self.process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                os.killpg(self.process.pid, signal.SIGKILL)
                self.process.wait()

    def keep(self) -> Run:
        """Store the recorded rows as results, adding a failure row if the step failed."""
        run = Run(
            self._step.slug,
            self._session.whole,
            self._began,
            round(((self._ended_ns or now_ns()) - self._began_ns) / 1e9, 1),
            round(self._load, 2),
            self._session.quick,
            self.process.returncode,
            self._beside,
            self._session.machine,
            self._session.versions,
            LEASE_S,
        )
        rows = self._rows.read_text(encoding="utf-8")
        rows += "" if run.is_complete else as_lines((self._failure(),))
        save_step(self._session.out, run, rows)
        self._rows.unlink()
        self._complaints.unlink()
        return run

    def _failure(self) -> Row:
        said = self._complaints.read_text(encoding="utf-8", errors="replace")
        print(said, file=sys.stderr, flush=True)
        lines = [line for line in said.splitlines() if line.strip()]
        why = "it took too long" if self._late else lines[-1] if lines else f"exit {self.process.returncode}"
        return Row(self._step.program, f"all of {self._step.name}", OWN, (), f"failed: {why}")


def minute() -> str:
    """Return the UTC time to the minute, such as `2026-01-31 12:00`."""
    return utc_iso(wall_ms())[:16].replace("T", " ")


def run_together(group: Group, session: Session) -> list[Run]:
    """Run a group's steps in parallel; leave no process behind, even if interrupted."""
    print_progress(f"== {', '.join(step.name for step in group)}")
    running = [StepProcess(step, group, session) for step in group]
    runs = []
    try:
        while left := [each for each in running if each.is_alive]:
            wait_for(left)
    finally:
        for each in running:
            each.end()
            runs.append(each.keep())
            print_progress(f"   {runs[-1].step} took {runs[-1].seconds / 60:.1f} min, exit {runs[-1].code}")
        kill_all(running[0].process.pid)
    return runs


def wait_for(left: Sequence[StepProcess]) -> None:
    """Wait for any step to exit; if none does in time, print progress and stop the overdue steps."""
    until_ns = now_ns() + int(min(PROGRESS_INTERVAL_S, *(max(1.0, each.left_s) for each in left)) * 1e9)
    while now_ns() < until_ns:
        if not all(each.is_alive for each in left):
            return
        time.sleep(POLL_INTERVAL_S)
    print_progress(f"   still {'; '.join(map(str, left))}")
    for each in left:
        if each.left_s <= 0:
            each.end(late=True)
