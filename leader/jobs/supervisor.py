"""Supervision of a job by two processes, each of which kills the job if the other dies.

The foreground process, which the caller sees, forwards signals and returns the exit code. Its child, the
supervisor, follows a `LeasePolicy`: it polls the lease, listens for hand-overs and stops the process tree in
time. It adopts orphans, so only processes of another user can escape.
"""

import _signal as signal  # type: ignore[import-not-found] # see options.py
import contextlib
import io
import os
import select
from collections.abc import Iterator, Mapping

from leader.api.lease_policy import HANDS_OVER, Judge, Step
from leader.clock import MILLISECOND_NS, now_ns
from leader.errors import AgentUnreachable, UnknownElection
from leader.jobs import processes
from leader.jobs.processes import OURS, JobCommand, give_terminal, own_terminal, spawn

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import NoReturn, Self

    from leader.api.claims import Presence
    from leader.jobs.lease import Lease

SIGNALLED = 128
LONGEST_WAIT_MS = 3_600_000
ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
FORWARDED = tuple(
    n for n in OURS if n not in (signal.SIGCHLD, signal.SIGTTIN, signal.SIGTTOU, signal.SIGTSTP)
)


class JobEnd:
    """A job's wait status and, if it was stopped, the reason."""

    def __init__(self, status: int, lost: str) -> None:
        self.status = status
        self.lost = lost

    @property
    def exit_code(self) -> int:
        """The job's exit code as a shell reports it: 128 plus the number for a signal."""
        if os.WIFSIGNALED(self.status):
            return SIGNALLED + os.WTERMSIG(self.status)
        return os.WEXITSTATUS(self.status)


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


def _wakes() -> tuple[int, int]:
    """Create a non-blocking pipe for `signal.set_wakeup_fd`."""
    ends = os.pipe()
    for descriptor in ends:
        os.set_blocking(descriptor, False)
    return ends


def _left_ms(until_ns: int) -> int:
    """Return the poll timeout until `until_ns`, rounded up to milliseconds."""
    return min(max(0, -(-(until_ns - now_ns()) // MILLISECOND_NS)), LONGEST_WAIT_MS)


class Front:
    """The process that the caller sees: it forwards signals to a job and monitors its supervisor."""

    def __init__(
        self,
        program: str,
        ignored: frozenset[int],
        judge: Judge,
        lease: "Lease | None" = None,
        companion: "Presence | None" = None,
    ) -> None:
        """Prepare to run a job for as long as `policy` allows, optionally under a lease.

        `program` prefixes messages, `ignored` signals stay ignored, and `run_connection` is kept alive.
        """
        self._program = program
        self._judge = judge
        self._lease = lease
        self._ignored = ignored
        self._companion = companion
        self._terminal = own_terminal()
        self._group = 0
        self._sure_until_ns = judge.deadline_ns
        self.was_told_to_end = False
        """Whether a terminating signal arrived, so the job must not be restarted."""
        self._early = b""
        """The signals that arrived before the command had begun."""
        self._ended: JobEnd | None = None

    def run(self, words: list[str], environment: Mapping[str, str]) -> JobEnd:
        """Run the command under a supervisor and wait for its result.

        Raises:
            OSError: the system is out of processes or file descriptors.
        """
        command = JobCommand(self._program, tuple(words), environment, self._terminal)
        processes.adopt_orphans()
        with _Pipe() as control, _Pipe() as report, self._signals() as signals:
            if os.fork() == 0:
                self._watch(command, control, report)
            control.reading.close()
            report.writing.close()
            if self._lease is not None:
                self._lease.leave()
            try:
                return self._stand(report.reading.fileno(), signals)
            finally:
                self._take_terminal_back()

    def _watch(self, command: JobCommand, control: "_Pipe", report: "_Pipe") -> "NoReturn":
        """Run the supervisor in the forked child, reporting OS errors to the parent."""
        try:
            control.writing.close()
            report.reading.close()
            ends = {"control": control.reading.fileno(), "report": report.writing.fileno()}
            Watcher(self._judge, self._lease).run(command, self._ignored, **ends)
        except OSError as error:
            report.writing.write(f"failed {error.errno}\n".encode())
        finally:
            os._exit(1)

    @contextlib.contextmanager
    def _signals(self) -> Iterator[int]:
        """Catch the forwarded signals and yield a descriptor that delivers one byte for each."""
        reading, writing = _wakes()
        before_fd = signal.set_wakeup_fd(writing, warn_on_full_buffer=False)
        before = {
            number: signal.signal(number, lambda *_: None)
            for number in FORWARDED
            if number not in self._ignored
        }
        try:
            yield reading
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)
            signal.set_wakeup_fd(before_fd)
            os.close(reading)
            os.close(writing)

    def _stand(self, report: int, signals: int) -> JobEnd:
        told = b""
        poll = select.poll()
        poll.register(report, select.POLLIN)
        poll.register(signals, select.POLLIN)
        while self._ended is None:
            ready = {descriptor for descriptor, _ in self._poll(poll, _left_ms(self._sure_until_ns))}
            if report not in ready and now_ns() >= self._sure_until_ns:
                # This process may have stalled, so check for reports that arrived meanwhile.
                ready |= {descriptor for descriptor, _ in poll.poll(0)}
            if signals in ready:
                self._early += os.read(signals, 256)
            if self._group:
                for number in self._early:
                    self._forward(number)
                self._early = b""
            if report in ready:
                more = os.read(report, 4096)
                *lines, told = (told + more).split(b"\n")
                for text in lines:
                    self._hear(text.decode())
                if not more and self._ended is None:
                    self._end_all("its supervisor was killed")
            elif now_ns() >= self._sure_until_ns:
                self._end_all("its supervisor does not respond")
        processes.reap()
        return self._ended

    def _poll(self, poll: "select.poll", left_ms: int) -> list[tuple[int, int]]:
        """Poll for events, waking early when the run's connection to the agent needs attention."""
        if self._companion is None:
            return poll.poll(left_ms)
        descriptor = self._companion.tend()
        if descriptor >= 0:
            poll.register(descriptor, select.POLLIN)
        try:
            return poll.poll(min(left_ms, self._companion.patience_ms))
        finally:
            if descriptor >= 0:
                poll.unregister(descriptor)

    def _hear(self, text: str) -> None:
        what, _, rest = text.partition(" ")
        match what:
            case "started":
                self._group = int(rest)
            case "sure":
                self._sure_until_ns = int(rest)
            case "stopped":
                self._stop_too()
            case "ended":
                status, _, lost = rest.partition(" ")
                self._ended = JobEnd(int(status), lost)
            case "failed":
                self._end_all("")
                raise OSError(int(rest), os.strerror(int(rest)))

    def _forward(self, number: int) -> None:
        self.was_told_to_end = self.was_told_to_end or number in ENDING
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._group, number)

    def _stop_too(self) -> None:
        """Suspend this process along with the job, and resume the job when the shell continues it."""
        if self._terminal is None:
            return
        self._take_terminal_back()
        os.kill(os.getpid(), signal.SIGSTOP)
        give_terminal(self._terminal, self._group)
        self._forward(signal.SIGCONT)

    def _take_terminal_back(self) -> None:
        if self._terminal is not None:
            give_terminal(self._terminal, os.getpgrp())

    def _end_all(self, why: str) -> None:
        if self._group:
            processes.kill_all(self._group)
        self._ended = JobEnd(int(signal.SIGKILL), why)


class Watcher:
    """Run a job and stop its process tree when its lease or time limit ends."""

    def __init__(self, judge: Judge, lease: "Lease | None") -> None:
        self._judge = judge
        self._lease = lease
        self._status: int | None = None
        self._pid = 0
        self._gives_up = False
        self._report = -1
        self._wakes: tuple[int, int] = (-1, -1)

    def run(self, command: JobCommand, ignored: frozenset[int], *, control: int, report: int) -> "NoReturn":
        """Run the job, then exit; `control` closes when the parent dies, `report` carries status lines."""
        self._report = report
        os.set_blocking(report, False)
        os.setpgid(0, 0)
        processes.adopt_orphans()
        self._listen_to_children()
        self._pid = spawn(command, ignored)
        self._close_streams()
        self._tell(f"started {self._pid}")
        self._tell(f"sure {self._judge.deadline_ns}")
        while processes.has_children() and not self._gives_up:
            self._step(control)
        os.set_blocking(report, True)
        status = signal.SIGKILL if self._status is None else self._status
        self._tell(f"ended {status} {self._judge.why or ''}")
        os._exit(0)

    def _listen_to_children(self) -> None:
        self._wakes = _wakes()
        signal.set_wakeup_fd(self._wakes[1], warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGCHLD})  # as a shell does
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT, signal.SIGTTOU):
            signal.signal(number, signal.SIG_IGN)

    @staticmethod
    def _close_streams() -> None:
        """Close stdin and stdout here, so that readers of the job's output see EOF."""
        nowhere = os.open(os.devnull, os.O_RDWR)
        os.dup2(nowhere, 0)
        os.dup2(nowhere, 1)

    def _tell(self, text: str) -> None:
        """Send a status line to the foreground process, dropping it if the pipe is full."""
        try:
            os.write(self._report, f"{text}\n".encode())
        except OSError:
            return  # the parent is stalled, or dead, which the control pipe also shows

    # Actions of the lease policy.

    def _step(self, control: int) -> None:
        step, until_ns = self._judge.next(now_ns())
        match step:
            case Step.WAIT:
                self._wait(control, until_ns)
            case Step.JOIN:
                self._join(until_ns)
            case Step.ASK:
                self._ask(until_ns)
            case Step.TELL:
                self._end()
            case Step.KILL:
                self._kill()

    def _wait(self, control: int, until_ns: int) -> None:
        """Wait for a child, the parent or the agent, until `until_ns` at the latest."""
        guard = self._lease.guard if self._lease else None
        poll = select.poll()
        for descriptor in (control, self._wakes[0], *((guard.fileno(),) if guard else ())):
            poll.register(descriptor, select.POLLIN)
        ready = {descriptor for descriptor, _ in poll.poll(_left_ms(until_ns))}
        if control in ready:
            self._kill()  # the process that started it was killed
        if self._wakes[0] in ready:
            os.read(self._wakes[0], 4096)
        if guard is not None and guard.fileno() in ready:
            self._hear()
        self._reap()

    def _reap(self) -> None:
        for pid, status in processes.reap().items():
            if pid != self._pid:
                continue
            if os.WIFSTOPPED(status):
                self._tell("stopped")
            elif not os.WIFCONTINUED(status):
                self._status = status
                self._judge.end("")

    def _hear(self) -> None:
        """Read the guard connection and handle a hand-over or disconnect."""
        assert self._lease is not None
        assert self._lease.guard is not None
        try:
            if self._lease.guard.must_end():
                self._judge.end(HANDS_OVER)
        except AgentUnreachable:
            self._lease.leave()
            self._judge.forgotten(now_ns())

    def _join(self, deadline_ns: int) -> None:
        assert self._lease is not None
        try:
            self._lease.join(deadline_ns)
        except AgentUnreachable:
            self._judge.not_joined(now_ns())
        else:
            self._judge.joined()
            self._hear()

    def _ask(self, deadline_ns: int) -> None:
        assert self._lease is not None
        try:
            term = self._lease.ask(deadline_ns)
        except UnknownElection:
            term = 0
        self._judge.hear(now_ns(), term, self._lease.until_ns)
        self._tell(f"sure {self._judge.deadline_ns}")

    def _end(self) -> None:
        """Send SIGTERM to the tree; a job that exits by itself without a lease may leave processes."""
        self._judge.told(now_ns())
        if self._lease is None and not self._judge.why:
            self._gives_up = True
        elif processes.has_children():
            processes.send(signal.SIGTERM, self._pid)
            processes.send(signal.SIGCONT, self._pid)

    def _kill(self) -> None:
        if not processes.kill_all(self._pid):
            self._gives_up = True
            why = f"{self._judge.why or ''}; something that it started belongs to another user and still runs"
            self._judge.why = why.lstrip("; ")
