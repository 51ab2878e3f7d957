"""A pipe from a child of `leader cron`, whose lines go to the log."""

import fcntl
import os
import sys
import termios
from collections import deque

from leader.jobs.crontab.container.container_log import ContainerLog
from leader.jobs.crontab.container.log_formats import LogFields

READ_BYTES = 8192
CLOSED = -1
UTF8_CONTINUATION_BYTES = range(0x80, 0xC0)
MAX_CHARACTER_BYTES = 4


class LoggedOutputPipe:
    """Moves output to the log in whole lines, and keeps our own messages in order with it."""

    def __init__(self, log: ContainerLog, descriptor: int, fields: LogFields) -> None:
        """Take over the reading end of a pipe. `fields` name the run that writes to it, if any."""
        self.descriptor = descriptor
        self._log, self._fields = log, fields
        self._partial_line = b""
        self._is_line_split = False
        self._read_bytes = 0
        self._messages = deque[tuple[int, bytes]]()
        """The formatted messages that wait, each with the number of bytes of output that precede it."""

    @property
    def has_waiting_message(self) -> bool:
        """Whether a message waits for output that is still in the pipe."""
        return bool(self._messages)

    def add_message(self, message: str, level: str, fields: LogFields, *, follows_output: bool) -> None:
        """Log a message after the earlier ones, and either before or after the unread output."""
        # It cannot wait for the end of the pipe, which a daemon that the job has left behind keeps open.
        # So it waits only for the bytes that are in the pipe now.
        position = self._read_bytes + (self._unread_bytes() if follows_output else 0)
        self._messages.append((position, self._log.format.format_message(message, level, fields)))
        self._log_due_messages()

    def read(self) -> None:
        """Move output to the log. The pipe must be readable."""
        data = os.read(self.descriptor, READ_BYTES)
        self._read_bytes += len(data)
        first, *others = data.split(b"\n")
        self._extend_line(first)
        if others:
            self._end_line()
            self._partial_line = others.pop()
            self._log.write(self._log.format.format_lines(others, self._fields))
        if not data:
            if self._partial_line:
                self._end_line()
            os.close(self.descriptor)
            self.descriptor = CLOSED
        self._log_due_messages()

    def _extend_line(self, data: bytes) -> None:
        text, max_bytes = self._partial_line + data, self._log.format.max_line_bytes(self._fields)
        if len(text) > max_bytes:
            # A cut within a character would make both fragments invalid UTF-8.
            cuts = range(max_bytes, max_bytes - MAX_CHARACTER_BYTES, -1)
            cut = next((cut for cut in cuts if text[cut] not in UTF8_CONTINUATION_BYTES), max_bytes)
            self._log.write(self._log.format.format_fragment(text[:cut], self._fields))
            text, self._is_line_split = text[cut:], True
        self._partial_line = text

    def _end_line(self) -> None:
        if self._is_line_split:
            self._log.write(self._log.format.format_fragment(self._partial_line, self._fields))
        else:
            self._log.write(self._log.format.format_lines([self._partial_line], self._fields))
        self._partial_line, self._is_line_split = b"", False

    def _log_due_messages(self) -> None:
        while self._messages and self._messages[0][0] <= self._read_bytes:
            if self._partial_line:
                self._end_line()
            self._log.write(self._messages.popleft()[1])

    def _unread_bytes(self) -> int:
        if self.descriptor == CLOSED:
            return 0
        return int.from_bytes(fcntl.ioctl(self.descriptor, termios.FIONREAD, bytes(4)), sys.byteorder)
