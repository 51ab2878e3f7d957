"""The calls of a guarded crontab line, as the process table shows them. No agent is asked."""

import re
import signal
from dataclasses import dataclass
from math import inf

from leader.base.durations import MINUTE_MS
from tests.virtual.harness.process import Process
from tests.virtual.harness.shell import Start

TERMINATED = 128 + signal.SIGTERM


@dataclass(frozen=True)
class GuardCall:
    """One call of `leader-once` or of a plain line, and the start of its command if there was one."""

    guard: Process
    """For a plain line, its shell."""
    start: Start | None

    @property
    def node(self) -> str:
        return self.guard.machine.name

    @property
    def waited_until_ms(self) -> float:
        """When the command started, or the guard ended without it. It is infinite while the guard waits."""
        return self.start.at_ms if self.start else self.guard.ended_ms

    @property
    def succeeded_ms(self) -> float:
        """When the command succeeded. It is infinite if it has not."""
        return self.start.process.ended_ms if self.start and self.start.process.result == 0 else inf

    @property
    def was_interrupted(self) -> bool:
        """Whether a signal ended the guard. SIGTERM counts as a failure of a command that has no rerun."""
        if self.guard.result == TERMINATED:
            return self.start is None or "LEADER_RERUN=" in self.guard.argv[-1]
        return self.guard.is_suspended and not self.guard.is_running  # it was killed


def is_from_plain_line(start: Start) -> bool:
    """Return whether `leader is-leader` has allowed a start."""
    return "leader is-leader && " in " ".join(start.process.parent.argv)


def claimed_tick_ms(start: Start) -> int:
    """Return the time of the run that a start belongs to, or 0 if its line had no guard.

    A plain line gives its job no `LEADER_TICK`. Its run is dated by the minute in which cron called it.
    """
    if is_from_plain_line(start):
        return start.process.parent.started_ms // MINUTE_MS * MINUTE_MS
    return start.tick_ms


def guards(cluster, jobs) -> list[Process]:
    """Return the process of every scheduled or late call of these jobs, including those that have ended."""
    names = "|".join(jobs)
    once = rf"/usr/bin/leader-once (--late=\d+ \S+ )?-c LEADER_JOB=({names}) "
    command = re.compile(rf"{once}|/bin/sh -c leader is-leader && ({names})\b")
    return [it for it in cluster.loop.processes.values() if command.match(" ".join(it.argv))]


def guard_calls(cluster, job: str) -> list[GuardCall]:
    """Return every call of a job on any node, oldest first."""
    starts = cluster.job(job).starts
    return [
        GuardCall(guard, next((it for it in starts if it.process.descends_from(guard)), None))
        for guard in guards(cluster, [job])
    ]
