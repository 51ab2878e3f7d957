"""The processes of the lines that `leader cron` has called, whose start, output and result go to its log."""

import contextlib
import fcntl
import os
import select
import sys
import termios
import threading
from collections.abc import Sequence
from dataclasses import replace

from leader.api.scheduler_call import START_PIPE_VARIABLE
from leader.base import clock
from leader.base.durations import MILLISECOND_NS, format_duration
from leader.base.threads import start_with_signals_blocked
from leader.cron.container.container_log import ContainerLog, line_prefix
from leader.cron.container.scheduler_context import SchedulerJobContext
from leader.cron.syntax import encode
from leader.jobs.signal_pipe import SignalPipe

READ_BYTES = 8192
MAX_LINE_BYTES = 65_536
"""A longer line is split, so that output without line breaks cannot fill the memory."""
BUSY_LOG_POLL_MS = 5
CLOSED = -1


class LoggedCall:
    """One call of a line, from its start until it has exited and its output is closed."""

    def __init__(
        self, log: ContainerLog, job: str, due_ms: int, context: SchedulerJobContext, command: Sequence[str]
    ) -> None:
        """Start the command. `job` is empty for the launcher, whose lines already have their prefixes.

        Raises:
            OSError, ValueError: the command cannot be started.
        """
        self.job, self.due_ms = job, due_ms
        self._log = log
        self._prefix = line_prefix(job) if job else b""
        self._partial_line = b""
        self._started_ns = 0
        self._result = ""
        self._bytes_before_result = 0
        with contextlib.ExitStack() as own_ends, contextlib.ExitStack() as child_ends:
            self.output_pipe, output = _open_pipe(own_ends, child_ends)
            self.start_pipe, start = _open_pipe(own_ends, child_ends)
            context = replace(context, environment={**context.environment, START_PIPE_VARIABLE: str(start)})
            self.process = context.start(command, output, pass_fds=[start])
            own_ends.pop_all()

    @property
    def is_running(self) -> bool:
        """Whether the process had not exited at the last check."""
        return self.process.returncode is None

    @property
    def is_waiting(self) -> bool:
        """Whether the guard may still need this node to lead, because it has no decision yet."""
        return self.is_running and not self._started_ns

    def send_input(self, text: str) -> None:
        """Write the text after the line's `%`, and close the input."""
        pipe, data = self.process.stdin, encode(text)
        assert pipe is not None

        def send() -> None:
            with contextlib.suppress(BrokenPipeError), pipe:
                pipe.write(data)

        if len(data) <= select.PIPE_BUF:
            send()
        else:  # it may not fit into the pipe, and the job may never read it
            start_with_signals_blocked(threading.Thread(target=send, daemon=True))

    def send_signal(self, number: int) -> None:
        """Signal the call's process group. A guard forwards the signal to its job."""
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, number)

    def read_start(self) -> None:
        """Log the start of the job, if the guard has reported one."""
        if self.start_pipe == CLOSED:
            return
        try:
            if os.read(self.start_pipe, 1):
                self._started_ns = clock.now_ns()
                self._log.add_message(f"leader: started the run of {clock.utc_iso(self.due_ms)}", self.job)
        except BlockingIOError:
            if self.is_running:
                return
        os.close(self.start_pipe)
        self.start_pipe = CLOSED

    def read_output(self) -> None:
        """Move output to the log. The pipe must be readable."""
        self.read_start()
        data = os.read(self.output_pipe, READ_BYTES)
        text, max_bytes = self._partial_line + data, MAX_LINE_BYTES - len(self._prefix)
        if len(text.partition(b"\n")[0]) > max_bytes:
            text = text[:max_bytes] + b"\n" + text[max_bytes:]
        *lines, self._partial_line = text.split(b"\n")
        self._log.write(b"".join(self._prefix + line + b"\n" for line in lines))
        self._bytes_before_result -= len(data)
        if not data:
            self._end_line()
            os.close(self.output_pipe)
            self.output_pipe = CLOSED
        self._log_result()

    def check_exit(self) -> None:
        """Reap the process if it has exited."""
        if not self.is_running or (code := self.process.poll()) is None:
            return
        self.read_start()
        if not self._started_ns:
            return
        duration = format_duration((clock.now_ns() - self._started_ns) // MILLISECOND_NS)
        outcome = f"failed with {describe_exit(code)}" if code else "done"
        self._result = f"leader: {outcome} after {duration}"
        # The result follows the job's output. It cannot wait for the end of the pipe, which a daemon that the
        # job has left behind keeps open. So it waits only for the bytes that are in the pipe now.
        self._bytes_before_result = 0 if self.output_pipe == CLOSED else _unread_bytes(self.output_pipe)
        self._log_result()

    @property
    def has_unlogged_result(self) -> bool:
        """Whether the job has ended, but some of its output is still in the pipe."""
        return bool(self._result)

    def _log_result(self) -> None:
        if self._result and self._bytes_before_result <= 0:
            self._end_line()
            self._log.add_message(self._result, self.job)
            self._result = ""

    def _end_line(self) -> None:
        if self._partial_line:
            self._log.write(self._prefix + self._partial_line + b"\n")
            self._partial_line = b""


class CallMonitor:
    """Waits for the pipes and exits of all calls in one thread. `signals` must catch SIGCHLD."""

    def __init__(self, log: ContainerLog, signals: SignalPipe) -> None:
        self.calls: list[LoggedCall] = []
        self._log, self._signals = log, signals

    def poll(self, timeout_ms: int) -> bytes:
        """Wait for events and handle them. Return the numbers of the signals that have arrived."""
        readers = {call.start_pipe: call.read_start for call in self.calls}
        if self._log.is_busy:
            timeout_ms = min(timeout_ms, BUSY_LOG_POLL_MS)
        else:
            readers |= {call.output_pipe: call.read_output for call in self.calls}
        readers.pop(CLOSED, None)
        poll, numbers = select.poll(), b""
        for descriptor in (*readers, self._signals.reading):
            poll.register(descriptor, select.POLLIN)
        for descriptor, _ in poll.poll(timeout_ms):
            if descriptor in readers:
                readers[descriptor]()
            else:
                numbers = os.read(descriptor, READ_BYTES)
        for call in self.calls if numbers else ():
            call.check_exit()
        self.calls = [call for call in self.calls if call.is_running or call.output_pipe != CLOSED]
        return numbers


def describe_exit(code: int) -> str:
    """Describe the `returncode` of a subprocess."""
    return f"exit code {code}" if code >= 0 else f"signal {-code}"


def _open_pipe(own_ends: contextlib.ExitStack, child_ends: contextlib.ExitStack) -> tuple[int, int]:
    reading, writing = os.pipe()
    own_ends.callback(os.close, reading)
    child_ends.callback(os.close, writing)
    os.set_blocking(reading, False)
    return reading, writing


def _unread_bytes(pipe: int) -> int:
    return int.from_bytes(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)), sys.byteorder)
