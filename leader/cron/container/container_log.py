"""The log of `leader cron` on standard output, which a thread writes.

A log driver can block for hours. Waiting for it would stop the jobs, and their open pipes would pile up until
no line could be called. But dropping whatever does not fit into a queue would cut the output of every job
that prints faster than the driver reads. So jobs wait for a log that is slow, and lines are dropped and
counted only while it accepts nothing at all.
"""

import os
import select
import threading

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.base.plurals import format_count
from leader.base.sanitize import printable
from leader.base.threads import start_with_signals_blocked

SCHEDULER_NAME = "leader cron"
"""The prefix of the scheduler's own lines. No job's name has a space."""
MAX_QUEUED_BYTES = 2**19
BLOCKED_AFTER_NS = 2 * SECOND_NS


class ContainerLog:
    """A queue of lines for a descriptor. Only `flush` blocks."""

    def __init__(self, descriptor: int = 1) -> None:
        self._descriptor = descriptor
        self._queue = bytearray()
        """Whole lines, including those that are being written."""
        self._progress_ns = 0
        self._dropped_lines = 0
        self._changed = threading.Condition()
        start_with_signals_blocked(threading.Thread(target=self._write_loop, name="log", daemon=True))

    @property
    def is_busy(self) -> bool:
        """Whether the jobs' output should stay in their pipes for a moment."""
        return len(self._queue) >= MAX_QUEUED_BYTES and not self._is_blocked()

    def add_message(self, message: str, name: str = SCHEDULER_NAME) -> None:
        """Queue one of our own messages, under the name of a job or of the scheduler."""
        self.add_lines(_format_message(name, message))

    def add_lines(self, lines: bytes) -> None:
        """Queue whole lines, or drop them if the log is blocked and the queue is full."""
        with self._changed:
            if not self._queue:
                self._progress_ns = clock.now_ns()
            if len(self._queue) >= MAX_QUEUED_BYTES and self._is_blocked():
                self._dropped_lines += lines.count(b"\n")
            else:
                self._queue += lines
                self._changed.notify_all()

    def flush(self) -> None:
        """Wait until all lines are written, or the log is blocked."""
        with self._changed:
            while self._queue and not self._is_blocked():
                self._changed.wait(BLOCKED_AFTER_NS / SECOND_NS)

    def _is_blocked(self) -> bool:
        return clock.now_ns() - self._progress_ns >= BLOCKED_AFTER_NS

    def _write_loop(self) -> None:
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue)
                # The agent may share the pipe. Its lines cannot split a write of up to PIPE_BUF bytes.
                size = self._queue.rfind(b"\n", 0, select.PIPE_BUF) + 1 or self._queue.index(b"\n") + 1
                lines = bytes(self._queue[:size])
            is_written = self._write(lines)
            with self._changed:
                del self._queue[:size]
                self._progress_ns = clock.now_ns()
                if not is_written:
                    self._dropped_lines += lines.count(b"\n")
                elif self._dropped_lines:
                    count, self._dropped_lines = format_count(self._dropped_lines, "line"), 0
                    message = f"{count} lost: the log was not read, or could not be written"
                    self._queue += _format_message(SCHEDULER_NAME, message)
                self._changed.notify_all()

    def _write(self, data: bytes) -> bool:
        while data:
            try:
                data = data[os.write(self._descriptor, data) :]
            except BlockingIOError:  # another process has made the shared descriptor non-blocking
                select.select([], [self._descriptor], [])
            except OSError:  # the disk is full, or the reader is gone
                return False
        return True


def line_prefix(name: str) -> bytes:
    """Return the start of a job's lines in the log."""
    return f"{name} | ".encode()


def _format_message(name: str, message: str) -> bytes:
    return line_prefix(name) + printable(message).encode(errors="backslashreplace") + b"\n"
