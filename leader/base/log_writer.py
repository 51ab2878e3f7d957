"""Write log lines on a thread, because a terminal after Ctrl-S or a stalled pipe blocks indefinitely.

When the queue is full, lines are dropped and replaced by a count. This module does not import `logging`,
so `leader cron` can use it with little memory.
"""

import io
import os
import select
import threading
from collections.abc import Callable

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.base.plurals import format_count
from leader.base.threads import start_with_signals_blocked

MAX_QUEUED_BYTES = 2**19
BLOCKED_AFTER_NS = 2 * SECOND_NS
"""A log counts as blocked when it has accepted nothing for this long."""


class BackgroundLogWriter(io.BufferedIOBase):
    """A non-blocking stream that queues lines and writes them in order on a background thread."""

    name = "<log>"

    def __init__(self, fileno: Callable[[], int], format_warning: Callable[[str], bytes]) -> None:
        """Start the thread. `format_warning` turns the message about lost lines into a line of this log.

        `fileno` is called for each write, so a stream without a descriptor only loses its lines.
        """
        self._fileno = fileno
        self._format_warning = format_warning
        self._queue = bytearray()
        """The pending lines, including those that are being written."""
        self._progress_ns = 0
        self._dropped_lines = 0
        """How many lines did not fit behind the end of the queue."""
        self._changed = threading.Condition()
        start_with_signals_blocked(threading.Thread(target=self._write_loop, name="log", daemon=True))

    def writable(self) -> bool:
        """Return True: the stream always accepts lines."""
        return True

    def write(self, lines: bytes, /) -> int:  # type: ignore[override]  # a text stream passes only bytes
        """Queue lines, or drop and count them if the queue is full."""
        with self._changed:
            if not self._queue:
                self._progress_ns = clock.now_ns()
            if self._must_drop():
                self._dropped_lines += lines.count(b"\n")
            else:
                self._queue += lines
                self._changed.notify_all()
        return len(lines)

    def finish(self) -> None:
        """Wait until the queue is empty, for at most `BLOCKED_AFTER_NS` since the last progress so far."""
        with self._changed:
            timeout_ns = self._progress_ns + BLOCKED_AFTER_NS - clock.now_ns()
            self._changed.wait_for(lambda: not self._queue, timeout_ns / SECOND_NS)

    def _must_drop(self) -> bool:
        return self._is_full()

    def _is_full(self) -> bool:
        return len(self._queue) >= MAX_QUEUED_BYTES

    def _is_blocked(self) -> bool:
        return clock.now_ns() - self._progress_ns >= BLOCKED_AFTER_NS

    def _write_loop(self) -> None:
        failed_lines = 0
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue)
                # Another process may share the pipe. Its lines cannot split a write of up to PIPE_BUF bytes.
                size = self._queue.rfind(b"\n", 0, select.PIPE_BUF) + 1 or self._queue.find(b"\n") + 1
                lines = bytes(self._queue[: size or None])
            if failed_lines and self._write_all(self._describe_loss(failed_lines)):
                failed_lines = 0
            if failed_lines or not self._write_all(lines):
                failed_lines += lines.count(b"\n")
            with self._changed:
                del self._queue[: len(lines)]
                self._progress_ns = clock.now_ns()
                if self._dropped_lines and not failed_lines:
                    self._queue += self._describe_loss(self._dropped_lines)
                    self._dropped_lines = 0
                self._changed.notify_all()

    def _describe_loss(self, count: int) -> bytes:
        lines = f"{format_count(count, 'line')} {'was' if count == 1 else 'were'}"
        return self._format_warning(f"{lines} lost: the log was not read, or could not be written")

    def _write_all(self, data: bytes) -> bool:
        while data:
            try:
                data = data[os.write(self._fileno(), data) :]
            except BlockingIOError:  # another process has made the shared descriptor non-blocking
                select.select([], [self._fileno()], [])
            except OSError:  # the disk is full, or the reader is gone
                return False
        return True
