"""Supervision of a job by two processes, each of which kills the job if the other dies.

The foreground process, which the caller sees, forwards signals and returns the exit code. Its child, the
supervisor, follows a `JobStopPolicy`: it polls the lease, listens for hand-overs and stops the process tree
in time. It adopts orphans, so only processes of another user can escape.
"""

import _signal as signal  # type: ignore[import-not-found] # see options.py
import io
import os
import select
from _collections_abc import Mapping

from leader.api.lease_policy import REASON_DRAIN, REASON_HANDOVER, JobStopPolicy, JobSupervisionAction
from leader.base.clock import MILLISECOND_NS, now_ns
from leader.errors import AgentUnreachable, UnknownElection, suppress
from leader.jobs import processes
from leader.jobs.processes import HANDLED_SIGNALS, JobCommand, open_terminal, set_foreground_group, spawn

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn, Self

    from leader.api.run_reporting import JobRunLivenessConnection
    from leader.jobs.lease import JobLeadershipClient
    from leader.jobs.service_registration import ServiceRegistration

SIGNALLED = 128
STOPPED = 75
"""The command was stopped because leadership was lost, or never started. Source: sysexits.h, EX_TEMPFAIL."""
MAX_POLL_MS = 3_600_000
REASON_STOP_REQUEST = "an operator stopped it with `leader job stop`"
REASON_SUPERVISOR_KILLED = "its supervisor was killed"
REASON_SUPERVISOR_HUNG = "its supervisor does not respond"
REASON_SURVIVOR = "something that it started belongs to another user and could not be killed"
TERMINATING_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
FORWARDED = tuple(
    n for n in HANDLED_SIGNALS if n not in (signal.SIGCHLD, signal.SIGTTIN, signal.SIGTTOU, signal.SIGTSTP)
)


class JobExitStatus:
    """A finished job's `waitpid` status, plus the reason if `leader` terminated the job."""

    was_killed = False
    """Whether `leader` had to send SIGKILL to any of its processes."""
    left_processes = False
    """Whether other processes outlived the main one. It is known only for a service."""

    def __init__(self, status: int, stop_reason: str) -> None:
        self.status = status
        self.stop_reason = stop_reason

    @property
    def exit_code(self) -> int:
        """The job's exit code as a shell reports it: 128 plus the number for a signal."""
        if os.WIFSIGNALED(self.status):
            return SIGNALLED + os.WTERMSIG(self.status)
        return os.WEXITSTATUS(self.status)

    def describe_stop(self) -> str:
        """Say how and why `leader` ended the job."""
        return f"the command was {'killed' if self.was_killed else 'stopped'}: {self.stop_reason}"


class _Pipe:
    """A pipe whose ends are both closed when the context exits."""

    def __init__(self) -> None:
        reading, writing = os.pipe()
        self.reading, self.writing = io.FileIO(reading, "r"), io.FileIO(writing, "w")

    def __enter__(self) -> "Self":
        return self

    def __exit__(self, *_: object) -> None:
        self.reading.close()
        self.writing.close()


def _open_wakeup_pipe() -> tuple[int, int]:
    """Create a non-blocking pipe for `signal.set_wakeup_fd`."""
    ends = os.pipe()
    for descriptor in ends:
        os.set_blocking(descriptor, False)
    return ends


class SignalPipe:
    """A context that catches signals, and provides the descriptor `reading` to read them from.

    Each byte in the pipe is the number of one received signal. A context inside `outer` shares its pipe, so
    that no signal is lost when the inner one begins or ends.
    """

    def __init__(self, numbers: set[int], outer: "SignalPipe | None" = None) -> None:
        self._numbers = numbers
        self._outer = outer
        self.reading: int = outer.reading if outer else -1

    def __enter__(self) -> "Self":
        if self._outer is None:
            self.reading, self._writing = _open_wakeup_pipe()
            self._previous_fd = signal.set_wakeup_fd(self._writing, warn_on_full_buffer=False)
        self._previous_handlers = {number: signal.signal(number, lambda *_: None) for number in self._numbers}
        return self

    def __exit__(self, *_: object) -> None:
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)
        if self._outer is None:
            signal.set_wakeup_fd(self._previous_fd)
            os.close(self.reading)
            os.close(self._writing)

    def wait(self, until_ns: int, descriptor: int = -1) -> bytes:
        """Wait for a signal, for data on `descriptor`, or until `until_ns`; return the signals' numbers."""
        poll = select.poll()
        for each in (self.reading, descriptor):
            if each >= 0:
                poll.register(each, select.POLLIN)
        return os.read(self.reading, 256) if self.reading in dict(poll.poll(_remaining_ms(until_ns))) else b""

    def wait_for_termination(self, until_ns: int) -> bool:
        """Wait for a signal until `until_ns`, and return whether a terminating one has arrived."""
        return any(number in TERMINATING_SIGNALS for number in self.wait(until_ns))


def _remaining_ms(until_ns: int) -> int:
    """Return the poll timeout until `until_ns`, rounded up to milliseconds."""
    return min(max(0, -(-(until_ns - now_ns()) // MILLISECOND_NS)), MAX_POLL_MS)


class ForegroundJobRunner:
    """Runs a job in the foreground: starts and monitors its supervisor process, and forwards signals."""

    _shares_terminal = True

    def __init__(
        self,
        program: str,
        ignored: frozenset[int],
        policy: JobStopPolicy,
        lease: "JobLeadershipClient | None" = None,
        run_connection: "JobRunLivenessConnection | ServiceRegistration | None" = None,
    ) -> None:
        """Prepare to run a job until it exits or `policy` stops it.

        `program` is the prefix of error messages, and `ignored` lists the signals that stay ignored. Pass
        `lease` if the job must stop when leadership is lost. `run_connection` is a connection to the agent
        that is kept open while the job runs.
        """
        self._program = program
        self._policy = policy
        self._lease = lease
        self._ignored = ignored
        self._run_connection = run_connection
        self._terminal = open_terminal() if self._shares_terminal else None
        self._job_has_terminal = self._terminal is not None
        self._group = 0
        self._deadline_ns = policy.deadline_ns
        self.termination_requested = False
        """Whether a terminating signal arrived, so the job must not be restarted."""
        self._pending_signals = b""
        """The signals that arrived before the command had begun."""
        self._result: JobExitStatus | None = None
        self._supervisor = 0
        """The supervisor's pid, until it has been reaped or killed."""
        self._unrelated_children: set[int] = set()
        self._has_forwarded_stop = False
        self._was_killed = self._left_processes = False

    def run(
        self, argv: list[str], environment: Mapping[str, str], outer_signals: SignalPipe | None = None
    ) -> JobExitStatus:
        """Run the command under a supervisor and wait for its result.

        Pass `outer_signals` if the caller is already catching signals.

        Raises:
            OSError: the system is out of processes or file descriptors.
        """
        command = JobCommand(self._program, tuple(argv), environment, self._terminal)
        processes.adopt_orphans()
        forwarded = {*FORWARDED, *(() if self._terminal is None else (signal.SIGTSTP,))} - self._ignored
        # A shell that executes this program leaves it its own children, as in `leader once ... > >(logger)`.
        self._unrelated_children = processes.children()
        with _Pipe() as control, _Pipe() as report, SignalPipe(forwarded, outer_signals) as signals:
            self._supervisor = os.fork()
            if self._supervisor == 0:
                self._run_supervisor(command, control, report)
            control.reading.close()
            report.writing.close()
            if self._lease is not None:
                self._lease.close_guard()
            try:
                return self._wait_for_result(
                    report.reading.fileno(), signals.reading, control.writing.fileno()
                )
            finally:
                self._take_terminal_back()
                if self._terminal is not None:
                    os.close(self._terminal)

    def has_survivors(self) -> bool:
        """Return whether a process of the command is still alive, after `run` has returned."""
        # The survivors become children of this process only when the supervisor has exited.
        if self._supervisor:
            with suppress(ChildProcessError):
                os.waitpid(self._supervisor, 0)
            self._supervisor = 0
        processes.reap()
        if self._unrelated_children:
            return bool(processes.children() - self._unrelated_children)
        return processes.has_children()  # this also finds the processes that `hidepid` hides in /proc

    def _create_supervisor(self) -> "JobSupervisor":
        return JobSupervisor(self._policy, self._lease)

    def _run_supervisor(self, command: JobCommand, control: "_Pipe", report: "_Pipe") -> "NoReturn":
        """Run the supervisor in the forked child, reporting OS errors to the parent."""
        try:
            control.writing.close()
            report.reading.close()
            ends = {"control": control.reading.fileno(), "report": report.writing.fileno()}
            self._create_supervisor().run(command, self._ignored, **ends)
        except OSError as error:
            report.writing.write(f"failed {error.errno}\n".encode())
        finally:
            os._exit(1)

    def _wait_for_result(self, report: int, signals: int, control: int) -> JobExitStatus:
        buffer = b""
        poll = select.poll()
        poll.register(report, select.POLLIN)
        poll.register(signals, select.POLLIN)
        while self._result is None:
            ready = {
                descriptor for descriptor, _ in self._poll(poll, _remaining_ms(self._deadline_ns), control)
            }
            if report not in ready and now_ns() >= self._deadline_ns:
                # This process may have stalled, so check for reports that arrived meanwhile.
                ready |= {descriptor for descriptor, _ in poll.poll(0)}
            if signals in ready:
                self._receive_signals(os.read(signals, 256))
            if report in ready:
                chunk = os.read(report, 4096)
                *lines, buffer = (buffer + chunk).split(b"\n")
                for text in lines:
                    self._handle_report(text.decode())
                if not chunk and self._result is None:
                    self._kill_job(REASON_SUPERVISOR_KILLED)
            elif now_ns() >= self._deadline_ns:
                self._kill_job(REASON_SUPERVISOR_HUNG)
        processes.reap()
        self._result.was_killed, self._result.left_processes = self._was_killed, self._left_processes
        return self._result

    def _poll(self, poll: "select.poll", timeout_ms: int, control: int) -> list[tuple[int, int]]:
        """Wait up to `timeout_ms` for events on `poll`, while keeping the connection to the agent open.

        Return early if that connection becomes readable or is due for a reconnect. A stop request from the
        agent is forwarded to the supervisor through the pipe `control`.
        """
        if self._run_connection is None:
            return poll.poll(timeout_ms)
        descriptor = self._run_connection.maintain()
        if self._run_connection.is_stop_requested and not self._has_forwarded_stop:
            self._has_forwarded_stop = True
            with suppress(BrokenPipeError):  # the supervisor has just ended
                os.write(control, b"\n")
        if descriptor >= 0:
            poll.register(descriptor, select.POLLIN)
        try:
            return poll.poll(min(timeout_ms, self._run_connection.poll_timeout_ms))
        finally:
            if descriptor >= 0:
                poll.unregister(descriptor)

    def _handle_report(self, text: str) -> None:
        kind, _, rest = text.partition(" ")
        match kind:
            case "started":
                self._group = int(rest)
                # Do it now: the next event may be the end of the command.
                self._forward_pending_signals()
            case "sure":
                self._deadline_ns = int(rest)
            case "stopped":
                self._suspend(int(rest))
            case "killed":
                self._was_killed = True
            case "leftovers":
                self._left_processes = True
            case "ended":
                status, _, stop_reason = rest.partition(" ")
                self._result = JobExitStatus(int(status), stop_reason)
            case "failed":
                self._kill_job("")
                raise OSError(int(rest), os.strerror(int(rest)))

    def _receive_signals(self, numbers: bytes) -> None:
        """Forward signals to the command, or keep them until it has started."""
        if any(number in TERMINATING_SIGNALS for number in numbers):
            self.termination_requested = True
        self._pending_signals += numbers
        self._forward_pending_signals()

    def _forward_pending_signals(self) -> None:
        if self._group:
            for number in self._pending_signals:
                self._forward(number)
            self._pending_signals = b""

    def _forward(self, number: int) -> None:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self._group, number)

    def _suspend(self, stop_signal: int) -> None:
        """Suspend this process because the job was suspended, as by Ctrl-Z.

        When the shell resumes this process, resume the job too. The job gets the terminal after `fg`, but not
        after `bg`. Do nothing if there is no terminal.
        """
        if self._terminal is None:
            return
        # `fg` sends no signal to a running job, which then stops as soon as it reads from the terminal.
        needs_terminal = stop_signal in (signal.SIGTTIN, signal.SIGTTOU)
        if not (needs_terminal and processes.is_in_foreground(self._terminal)):
            self._take_terminal_back()
            os.kill(os.getpid(), signal.SIGSTOP)
        self._job_has_terminal = processes.is_in_foreground(self._terminal)
        if self._job_has_terminal:
            set_foreground_group(self._terminal, self._group)
        self._forward(signal.SIGCONT)

    def _take_terminal_back(self) -> None:
        if self._terminal is not None and self._job_has_terminal:
            set_foreground_group(self._terminal, os.getpgrp())

    def _kill_job(self, reason: str) -> None:
        self._supervisor = 0  # it may be hung, so nothing may wait for it
        if self._group:
            processes.kill_all(self._group)
        self._result, self._was_killed = JobExitStatus(int(signal.SIGKILL), reason), True


class JobSupervisor:
    """Run a job and stop its process tree when its lease or time limit ends."""

    def __init__(self, policy: JobStopPolicy, lease: "JobLeadershipClient | None") -> None:
        self._policy = policy
        self._lease = lease
        self._status: int | None = None
        self._pid = 0
        self._done = False
        self._slow_stop_reason = ""
        self._has_signalled_tree = False
        self._report = -1
        self._wakeup_pipe: tuple[int, int] = (-1, -1)

    def run(self, command: JobCommand, ignored: frozenset[int], *, control: int, report: int) -> "NoReturn":
        """Start the job, supervise it until it ends, and exit this process.

        `control` is a pipe that closes when the parent process dies, which kills the job. Data on it asks to
        stop the job. `report` is the pipe for status messages to the parent. The job keeps ignoring the
        signals in `ignored`.
        """
        self._report = report
        os.set_blocking(report, False)
        os.setpgid(0, 0)
        processes.adopt_orphans()
        self._install_signal_handlers()
        self._pid = spawn(command, ignored)
        self._close_streams()
        self._send_report(f"started {self._pid}")
        self._send_report(f"sure {self._policy.deadline_ns}")
        if self._lease is not None and self._lease.guard is not None:
            self._read_guard()  # an event that arrived with the greeting wakes no poll
        while processes.has_children() and not self._done:
            self._step(control)
            self._reap()  # after every step, or an exit during a slow request could be reported as a kill
        os.set_blocking(report, True)
        status = signal.SIGKILL if self._status is None else self._status
        self._send_report(f"ended {status} {self._policy.stop_reason or self._slow_stop_reason}")
        os._exit(0)

    def _install_signal_handlers(self) -> None:
        self._wakeup_pipe = _open_wakeup_pipe()
        signal.set_wakeup_fd(self._wakeup_pipe[1], warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})  # as a shell does
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGTTOU):
            signal.signal(number, signal.SIG_IGN)

    @staticmethod
    def _close_streams() -> None:
        """Redirect the supervisor's stdin and stdout to /dev/null.

        Otherwise, a reader of the job's output would not see EOF when the job closes it.
        """
        devnull = os.open(os.devnull, os.O_RDWR)
        os.dup2(devnull, 0)
        os.dup2(devnull, 1)

    def _send_report(self, text: str) -> None:
        """Send a status line to the foreground process, dropping it if the pipe is full."""
        try:
            os.write(self._report, f"{text}\n".encode())
        except OSError:
            return  # the parent is stalled, or dead, which the control pipe also shows

    # Actions of the lease policy.

    def _step(self, control: int) -> None:
        step, until_ns = self._policy.next_action(now_ns())
        match step:
            case JobSupervisionAction.WAIT:
                self._wait(control, until_ns)
            case JobSupervisionAction.CONNECT:
                self._open_guard(until_ns)
            case JobSupervisionAction.QUERY:
                self._query_lease(until_ns)
            case JobSupervisionAction.STOP:
                self._terminate()
            case JobSupervisionAction.KILL:
                self._kill()

    def _wait(self, control: int, until_ns: int) -> None:
        """Wait for a child's exit, or wait for and handle the parent's death or a message from the agent.

        Return by `until_ns` at the latest. `control` is the pipe that closes when the parent process dies.
        """
        guard = self._lease.guard if self._lease else None
        poll = select.poll()
        for descriptor in (control, self._wakeup_pipe[0], *((guard.fileno(),) if guard else ())):
            poll.register(descriptor, select.POLLIN)
        ready = {descriptor for descriptor, _ in poll.poll(_remaining_ms(until_ns))}
        if control in ready:
            self._read_control(control)
        if self._wakeup_pipe[0] in ready:
            os.read(self._wakeup_pipe[0], 4096)
        if guard is not None and guard.fileno() in ready:
            self._read_guard()

    def _read_control(self, control: int) -> None:
        if not os.read(control, 1):
            self._kill()  # the process that started it was killed
        else:
            self._on_stop_request()

    def _on_stop_request(self) -> None:
        if self._policy.stop_reason is None:  # a job that is already ending keeps its deadline
            # A time limit that ends now gives the job the usual grace period.
            self._policy.ends_by_ns = min(self._policy.ends_by_ns, now_ns())
            self._policy.end(REASON_STOP_REQUEST)
            self._send_report(f"sure {self._policy.deadline_ns}")

    def _reap(self) -> None:
        for pid, status in processes.reap().items():
            if pid != self._pid:
                continue
            if os.WIFSTOPPED(status):
                self._send_report(f"stopped {os.WSTOPSIG(status)}")
            elif not os.WIFCONTINUED(status):
                self._status = status
                self._policy.end("")

    def _read_guard(self) -> None:
        """Read the connection to the agent, and handle a request to stop the job or a disconnect."""
        assert self._lease is not None
        assert self._lease.guard is not None
        try:
            if self._lease.guard.must_end():
                self._policy.end(REASON_HANDOVER)
            elif self._lease.guard.is_drain_requested:
                self._stop_slowly(REASON_DRAIN)
        except AgentUnreachable:
            self._lease.close_guard()
            self._policy.guard_lost(now_ns())

    def _open_guard(self, deadline_ns: int) -> None:
        assert self._lease is not None
        try:
            self._lease.open_guard(deadline_ns, is_running=True)
        except AgentUnreachable:
            self._policy.guard_failed(now_ns())
        else:
            self._policy.guard_connected()
            self._read_guard()

    def _query_lease(self, deadline_ns: int) -> None:
        assert self._lease is not None
        try:
            term = self._lease.query(deadline_ns)
        except UnknownElection:
            term = 0
        self._policy.record_response(now_ns(), term, self._lease.until_ns)
        self._send_report(f"sure {self._policy.deadline_ns}")

    def _terminate(self) -> None:
        """Send SIGTERM to the job's process tree.

        No signal is sent if the job exited by itself and is allowed to outlast this node's leadership.
        Its background processes then keep running.
        """
        self._policy.stop_signalled(now_ns())
        if self._lease is None and not self._policy.stop_reason:
            self._done = True
        elif processes.has_children():
            self._signal_stop()

    def _stop_slowly(self, reason: str) -> None:
        """Send SIGTERM, and let the job take its time for as long as this node leads.

        The policy is not told. It keeps querying the lease, and so still kills the job by the deadline.
        """
        if self._policy.stop_reason is None:
            self._slow_stop_reason = self._slow_stop_reason or reason
            self._signal_stop()

    def _signal_stop(self) -> None:
        if not self._has_signalled_tree:
            self._has_signalled_tree = True
            processes.signal_tree(signal.SIGTERM, self._pid)
            processes.signal_tree(signal.SIGCONT, self._pid)

    def _kill(self) -> None:
        self._send_report("killed")
        if not processes.kill_all(self._pid):
            self._done = True
            reason = f"{self._policy.stop_reason or ''}; {REASON_SURVIVOR}"
            self._policy.stop_reason = reason.lstrip("; ")
