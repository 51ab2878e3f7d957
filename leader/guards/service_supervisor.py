"""The supervision of a service, which differs from that of a job in how it is signalled.

Signals go to the main process alone, as under systemd's `KillMode=mixed`. A daemon such as Celery stops its
own workers, and would lose their tasks if they got SIGTERM too.

A service that is stopping slowly still counts as running. The supervisor only sends SIGTERM, and the stop
policy does not know of it. So it keeps the guard, queries the lease and kills by the usual deadline. A longer
grace would end those queries, and allow two copies (`tests/integration/test_service_one_copy.py`).
"""

import os
import signal

from leader.api.lease_policy import REASON_DRAIN, JobStopPolicy
from leader.guards import pipelines, processes
from leader.guards.foreground import ForegroundJobRunner
from leader.guards.lease import JobLeadershipClient
from leader.guards.service_registration import ServiceRegistration
from leader.guards.supervisor import JobSupervisor

STOP_SIGNALS = frozenset[int]((signal.SIGTERM, signal.SIGINT, signal.SIGQUIT))
PASSED_SIGNALS = frozenset[int]((signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGWINCH))
REASON_SIGNAL = "leader run was asked to end"


class ServiceRunner(ForegroundJobRunner):
    """Runs a service's command once, and turns a signal to end into one request to its supervisor."""

    # With the terminal, the command would get Ctrl-C itself, exit, and be started again.
    _shares_terminal = False

    def __init__(
        self,
        program: str,
        ignored: frozenset[int],
        policy: JobStopPolicy,
        lease: JobLeadershipClient,
        registration: ServiceRegistration,
    ) -> None:
        super().__init__(program, ignored, policy, lease, registration)
        self._registration = registration

    def _create_supervisor(self) -> JobSupervisor:
        return ServiceSupervisor(self._policy, self._lease)

    def _handle_report(self, text: str) -> None:
        kind, _, process = text.partition(" ")
        if kind == "awaits":
            self._registration.report_leftover(process)
        else:
            super()._handle_report(text)

    def _receive_signals(self, numbers: bytes) -> None:
        if STOP_SIGNALS.intersection(numbers):
            self.termination_requested = self._registration.is_stop_requested = True
        # A command that is only just starting has no handlers yet, and needs no reload.
        # Once the main process has exited, its pid may be another process's.
        if self._group and not self._left_processes:
            for number in filter(PASSED_SIGNALS.__contains__, numbers):
                processes.signal_process(self._group, number)


class ServiceSupervisor(JobSupervisor):
    """Stops a service from the top down: its main process, and then whatever that has left behind."""

    def __init__(self, policy: JobStopPolicy, lease: JobLeadershipClient | None) -> None:
        super().__init__(policy, lease)
        self._awaited_orphans: set[int] = set()
        """The processes that have taken the place of the main process in a slow stop."""

    def _on_stop_request(self) -> None:
        self._stop_slowly(REASON_SIGNAL)

    def _on_exit(self, pid: int, status: int) -> None:
        """Pass the stop on to the orphans of a process, and start the grace period once the work has ended.

        The invariant: after the main process has exited, either `_awaited_orphans` is not empty, or the
        policy has ended and will kill whatever is left. Each awaited orphan is a child of this process, so
        its exit arrives here. It has had one SIGTERM, or gets it once the writers of its stdin have ended.

        A process that dies of the signal is taken for a start script, whose children do the work and are
        awaited in its place. One that exits in any other way has ended its work, and adds no awaited orphan.
        """
        is_awaited = pid == self._pid or pid in self._awaited_orphans
        if pid == self._pid:
            self._status = status
            if processes.has_children():
                self._send_report("leftovers")
        elif not is_awaited and not (self._deferred_readers.pids and pid in self._signalled):
            return  # only the orphans of a signalled process may be writers that a reader still waits for
        self._awaited_orphans.discard(pid)
        if is_awaited and self._has_died_of_slow_stop(status):  # scripts can be nested
            self._awaited_orphans = processes.children()
        if not self._awaited_orphans:
            self._policy.end("")
        if processes.has_children():
            self._signal_stop()
        # Any other slow stop is limited by its unit's timeout.
        if self._awaited_orphans and self._slow_stop_reason == REASON_DRAIN:
            self._report_awaited_process()

    def _report_awaited_process(self) -> None:
        """Name the process that delays the drain, which is a writer rather than the reader behind it."""
        readers = self._deferred_readers.pids
        pids = self._awaited_orphans - readers or processes.children() - readers or self._awaited_orphans
        self._send_report(f"awaits {processes.describe(min(pids))}")

    def _signal_stop(self) -> None:
        if self._status is None:
            self._terminate_once({self._pid})
        elif self._awaited_orphans:
            orphans = processes.children() - self._signalled
            if orphans and self._policy.stop_reason is None:
                self._deferred_readers.add(orphans & pipelines.downstream_processes())
            self._terminate_once(orphans)
        elif self._signalled <= {self._pid} and not self._deferred_readers.pids:
            super()._signal_stop()
        else:  # a signal to the whole process group could be an orphan's second
            self._terminate_once(processes.descendants(os.getpid()))

    def _terminate_readers(self, pids: set[int]) -> None:
        self._terminate_once(pids)  # a daemon stops its own workers
