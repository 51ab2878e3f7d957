"""Stand-ins for the two processes that supervise a command under a lease, and for their signals.

One virtual process plays both. The supervisor's decisions are the real ones; only its waiting is replaced.
"""

import asyncio
import os
import signal

from leader.base import clock
from leader.base.durations import MILLISECOND_NS, SECOND_NS
from leader.guards import pipelines, processes, service_supervisor
from leader.guards.foreground import JobExitStatus
from leader.guards.supervisor import JobSupervisor
from tests.virtual.harness import shell
from tests.virtual.harness.patches import replace, replaces
from tests.virtual.harness.process import KILLED, Process, current_process, sleep, wait_for_any

MAX_WAIT_S = 3600


class SignalPipe:
    """Collects the signals of a program that waits for them. Any other program is deaf to them."""

    def __init__(self, numbers, _outer=None) -> None:
        self._numbers, self._received, self._arrived = numbers, bytearray(), asyncio.Event()

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        pass

    def wait(self, until_ns: int, *descriptors: int, process: Process | None = None) -> bytes:
        for number in self._numbers:
            current_process().handle_signal(number, lambda number=number: self._receive(number))
        events = [self._arrived, *([process.ended] if process else [])]
        wait_for_any(descriptors, events, min(max(0, until_ns - clock.now_ns()) / 1e9, MAX_WAIT_S))
        received = bytes(self._received)
        self._received.clear()
        self._arrived.clear()
        return received

    def _receive(self, number: int) -> None:
        self._received.append(number)
        self._arrived.set()

    def wait_for_termination(self, until_ns: int) -> bool:
        sleep(max(0, until_ns - clock.now_ns()) / SECOND_NS)
        return False


class LeasedRunner:
    """Runs a command under `leader run` or `--stop-on-loss`."""

    termination_requested = False
    _supervisor_class = JobSupervisor

    def __init__(self, _program, _ignored_signals, policy, lease, connection=None) -> None:
        self._policy, self._lease, self._connection = policy, lease, connection
        self._supervisor = self._supervisor_class(policy, lease)
        self._reports = []

    def run(self, argv, environment, signals=None) -> JobExitStatus:
        supervisor, self._signals = self._supervisor, signals or SignalPipe(())
        self._job = shell.start(argv, environment)
        supervisor._pid, supervisor._wait = self._job.pid, self._wait
        supervisor._send_report = self._reports.append
        while self._job.is_running:
            supervisor._step(-1)
        self._lease.close_guard()
        status = signal.SIGKILL if self._job.result == KILLED else self._job.result << 8
        result = JobExitStatus(status, self._policy.stop_reason or supervisor._slow_stop_reason)
        result.was_killed = "killed" in self._reports
        return result

    def _wait(self, _control: int, until_ns: int) -> None:
        guard, descriptors = self._lease.guard, []
        if self._connection:
            descriptors.append(self._connection.maintain())
            until_ns = min(until_ns, clock.now_ns() + self._connection.poll_timeout_ms * MILLISECOND_NS)
        if guard:
            descriptors.append(guard.fileno())
        if signal.SIGTERM in self._signals.wait(until_ns, *descriptors, process=self._job):
            self.termination_requested = True
            self._supervisor._on_stop_request()
        if guard and self._job.is_running:
            self._supervisor._read_guard()

    def has_survivors(self) -> bool:
        return False


class _ServiceRunner(LeasedRunner):
    _supervisor_class = service_supervisor.ServiceSupervisor


def _children() -> list[Process]:
    parent = current_process()
    return [child for child in parent.loop.processes.values() if child.parent is parent and child.is_running]


@replaces(processes, "signal_tree")
def _signal_tree(number: int, group: int) -> None:
    os.kill(group, number)


@replaces(processes, "kill_all")
def _kill_all(_group: int) -> bool:
    for child in _children():
        child.kill_tree()
    return True


replaces(processes, "has_children")(lambda: bool(_children()))
replace(pipelines, "downstream_processes", set)  # virtual processes have no pipes
replace(service_supervisor, "ServiceRunner", _ServiceRunner)
