"""The log of `leader cron` on standard output, which a thread writes.

A log driver can block for hours. Waiting for it would stop the jobs, and their open pipes would pile up until
no line could be called. But dropping whatever does not fit into a queue would cut the output of every job
that prints faster than the driver reads. So jobs wait for a log that is slow, and lines are dropped and
counted only while it accepts nothing at all.
"""

from functools import partial

from leader.base.log_writer import BackgroundLogWriter
from leader.base.sanitize import printable

SCHEDULER_NAME = "leader cron"
"""The prefix of the scheduler's own lines. No job's name has a space."""


class ContainerLog(BackgroundLogWriter):
    """A log writer with back-pressure. Only `finish` blocks."""

    def __init__(self, descriptor: int = 1) -> None:
        super().__init__(lambda: descriptor, partial(_format_message, SCHEDULER_NAME))

    @property
    def is_busy(self) -> bool:
        """Whether the jobs' output should stay in their pipes for a moment."""
        return self._is_full() and not self._is_blocked()

    def add_message(self, message: str, name: str = SCHEDULER_NAME) -> None:
        """Queue one of our own messages, under the name of a job or of the scheduler."""
        self.write(_format_message(name, message))

    def finish(self) -> None:
        """Wait until all lines are written, or the log is blocked."""
        while self._queue and not self._is_blocked():
            super().finish()

    def _must_drop(self) -> bool:
        return self._is_full() and self._is_blocked()


def line_prefix(name: str) -> bytes:
    """Return the start of a job's lines in the log."""
    return f"{name} | ".encode()


def _format_message(name: str, message: str) -> bytes:
    return line_prefix(name) + printable(message).encode(errors="backslashreplace") + b"\n"
