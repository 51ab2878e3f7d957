"""Candidates of other systems: processes that print a line on becoming leader, and are then signalled.

Nothing else is required of a peer, so `etcdctl lock`, `etcdctl elect` and a `SET NX PX` loop are handled
alike.
"""

import os
import selectors
import signal
import subprocess
from collections.abc import Sequence
from types import TracebackType
from typing import NamedTuple, Self

from leader.base.clock import now_ns
from tests.benchmarks.precedence import realtime_priority

TIMEOUT_S = 60.0
MILLISECOND_NS = 1_000_000


class Report(NamedTuple):
    """The time and text of a process's report that it leads."""

    at_ns: int
    text: bytes


class Peers:
    """A group of processes that run the same command and compete for leadership."""

    def __init__(self, command: Sequence[str], count: int) -> None:
        self._command = list(command)
        self._selector = selectors.DefaultSelector()
        self._count = count
        self._processes: set[subprocess.Popen[bytes]] = set()
        self._said: dict[subprocess.Popen[bytes], Report] = {}
        """Live processes that have reported leadership; their reports may be read out of order."""

    def __enter__(self) -> Self:
        for _ in range(self._count):
            self._start()
        self._leader()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for process in self._processes:
            process.kill()
            process.communicate()
        self._selector.close()

    @property
    def pids(self) -> list[int]:
        """Return all process ids, the leader's first."""
        leader = self._leader()
        return [leader.pid, *(each.pid for each in self._processes if each is not leader)]

    @property
    def reports(self) -> list[Report]:
        """Return the leadership reports of the processes that are still running."""
        return list(self._said.values())

    def replaced(self, number: signal.Signals, settling_s: float) -> float:
        """Signal the leader, and return the milliseconds until another process reports leadership.

        Wait for `settling_s` first, and start a replacement process afterwards.
        """
        self.let_pass(settling_s)
        leader = self._leader()
        with realtime_priority():
            began = now_ns()
            os.kill(leader.pid, number)
            self._forget(leader)
            self._leader()
            took_ms = (now_ns() - began) / MILLISECOND_NS
        leader.communicate(timeout=TIMEOUT_S)
        self._start()
        return took_ms

    def _start(self) -> None:
        process = subprocess.Popen(self._command, stdout=subprocess.PIPE, start_new_session=True)
        self._processes.add(process)
        self._selector.register(_output(process), selectors.EVENT_READ, process)

    def _forget(self, process: subprocess.Popen[bytes]) -> None:
        self._selector.unregister(_output(process))
        self._processes.remove(process)
        self._said.pop(process, None)

    def _leader(self) -> subprocess.Popen[bytes]:
        """Wait for a leader and return it."""
        deadline = now_ns() + int(TIMEOUT_S * 1e9)
        while not self._said:
            if now_ns() > deadline:
                raise TimeoutError(f"nobody leads: {self._command}")
            self._hear(TIMEOUT_S)
        return next(reversed(self._said))

    def let_pass(self, seconds: float) -> None:
        """Keep reading output for `seconds`."""
        until = now_ns() + int(seconds * 1e9)
        while (left := (until - now_ns()) / 1e9) > 0:
            self._hear(left)

    def _hear(self, within_s: float) -> None:
        """Read leadership reports, and replace any process that has exited after losing its lease."""
        for key, _ in self._selector.select(within_s):
            if text := os.read(key.fd, 65_536):
                self._said.setdefault(key.data, Report(now_ns(), text))
            else:
                self._forget(key.data)
                key.data.communicate(timeout=TIMEOUT_S)
                self._start()


def _output(process: subprocess.Popen[bytes]) -> int:
    assert process.stdout is not None
    return process.stdout.fileno()
