"""The log of `leader cron` on standard output, which a thread writes.

A log driver can block for hours. Waiting for it would stop the jobs, and their open pipes would pile up until
no line could be called. But dropping whatever does not fit into a queue would cut the output of every job
that prints faster than the driver reads. So jobs wait for a log that is slow, and lines are dropped and
counted only while it accepts nothing at all.
"""

import fcntl
from contextlib import suppress

from leader.base.log_writer import BackgroundLogWriter
from leader.jobs.crontab.container.log_formats import LogFields, LogFormat


class ContainerLog(BackgroundLogWriter):
    """A log writer with back-pressure. Only `finish` blocks."""

    def __init__(self, log_format: LogFormat, descriptor: int = 1) -> None:
        self.format = log_format
        super().__init__(lambda: descriptor, lambda text: log_format.format_message(text, "warning", {}))

    @property
    def is_busy(self) -> bool:
        """Whether the jobs' output should stay in their pipes for a moment."""
        return self._is_full() and not self._is_blocked()

    def add_message(self, message: str, level: str, fields: LogFields | None = None) -> None:
        """Queue one of our own messages. `fields` name the run that it is about, if any."""
        self.write(self.format.format_message(message, level, fields or {}))

    def finish(self) -> None:
        """Wait until all lines are written, or the log is blocked."""
        while self._queue and not self._is_blocked():
            super().finish()

    def _must_drop(self) -> bool:
        return self._is_full() and self._is_blocked()


class LateRunLog(ContainerLog):
    """The log of a late run. All runs of one launcher share a pipe, in which their long lines could mix."""

    def _write_all(self, data: bytes) -> bool:
        self._set_lock(fcntl.LOCK_EX)
        try:
            return super()._write_all(data)
        finally:
            self._set_lock(fcntl.LOCK_UN)

    def _set_lock(self, operation: int) -> None:
        with suppress(OSError):  # a launcher that was started by hand may write to anything
            fcntl.lockf(self._fileno(), operation)
