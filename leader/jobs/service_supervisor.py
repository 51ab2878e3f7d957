"""The supervision of a service, which differs from that of a job in how it is signalled.

Signals go to the main process alone, as under systemd's `KillMode=mixed`. A daemon such as Celery stops its
own workers, and would lose their tasks if they got SIGTERM too.
"""

import os
import signal

from leader.api.lease_policy import JobStopPolicy
from leader.errors import suppress
from leader.jobs import processes
from leader.jobs.foreground import ForegroundJobRunner
from leader.jobs.lease import JobLeadershipClient
from leader.jobs.service_registration import ServiceRegistration
from leader.jobs.supervisor import JobSupervisor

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

    def _receive_signals(self, numbers: bytes) -> None:
        if STOP_SIGNALS.intersection(numbers):
            self.termination_requested = self._registration.is_stop_requested = True
        # A command that is only just starting has no handlers yet, and needs no reload.
        if self._group:
            for number in filter(PASSED_SIGNALS.__contains__, numbers):
                _signal_process(self._group, number)


class ServiceSupervisor(JobSupervisor):
    """Stops a service in two steps: its main process, and then whatever that has left behind."""

    _has_signalled_main = False

    def _on_stop_request(self) -> None:
        self._stop_slowly(REASON_SIGNAL)

    def _reap(self) -> None:
        was_running = self._status is None
        super()._reap()
        if was_running and self._status is not None and processes.has_children():
            self._send_report("leftovers")
            self._signal_stop()

    def _signal_stop(self) -> None:
        if self._status is not None:
            super()._signal_stop()
        elif not self._has_signalled_main:  # at a second SIGTERM, many daemons abandon their work
            self._has_signalled_main = True
            _signal_process(self._pid, signal.SIGTERM)
            processes.signal_tree(signal.SIGCONT, self._pid)


def _signal_process(pid: int, number: int) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.kill(pid, number)
