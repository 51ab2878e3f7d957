"""The guard's part in logging a run's output: the choice of streams, its own messages, and the end.

Each attempt has its own relay, which runs an upload (`output_upload.py`). That upload stays open during a
retry delay, because the retry may still be denied. Only `[jobs] log_output` needs this module.
"""

import _socket
import os
import stat

from leader.api.claims import JobInvocation, RequestFields
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from leader.errors import suppress
from leader.guards.output_relay import JobOutputRelay, message_streams, upload_without_relay
from leader.guards.output_upload import END_MARKERS, EXIT_TIMEOUT_S, OutputChunkSender, OutputUpload
from leader.model.output_chunks import OutputEnd, UnloggedOutput


class RunOutputLog:
    """The guard's handle on the uploads of one run. No failure of theirs affects the run."""

    def __init__(self, call: JobInvocation, term: int, program: str, *, stdout_may_be_data: bool) -> None:
        """Choose the streams to log; `program` prefixes messages."""
        self._call, self._term, self._program = call, term, program
        self._streams, self._unlogged = select_streams(stdout_may_be_data=stdout_may_be_data)
        self._tail_streams = message_streams(stdout_may_be_data=stdout_may_be_data)
        self._attempt = 0
        self._control: _socket.socket | None = None
        """The connection to the current attempt's upload, if that has started."""
        self._unsent_messages = b""
        self._has_ended = False

    def start_attempt(self) -> JobOutputRelay | None:
        """End the previous attempt's log, and start the next one. Return its relay, if it has one."""
        self._send(END_MARKERS[OutputEnd.ATTEMPT])
        self._attempt += 1
        previous, self._control, self._unsent_messages = self._control, None, b""
        try:
            self._control, upload_end = _socket.socketpair()
            upload = OutputUpload(self._create_sender(), self._streams, upload_end, previous)
            if self._unlogged != UnloggedOutput.TERMINAL:
                return JobOutputRelay(upload=upload, tail_streams=self._tail_streams)
            upload_without_relay(upload)
        except OSError as error:
            if self._control is not None:
                self._control.close()
                self._control = None
            self.add_message(f"the output is not stored: {error.strerror}")
        return None

    def add_message(self, message: str) -> None:
        """Log one of the guard's messages after the current attempt's output."""
        line = f"{self._program}: {message}\n".encode("utf-8", "backslashreplace")
        if self._control is None:
            self._unsent_messages += line
        self._send(line)

    def end(self) -> None:
        """Tell the upload that the run has ended, without waiting for it."""
        self._send(END_MARKERS[OutputEnd.RUN])
        self._has_ended = True

    def close(self) -> None:
        """End the log, and wait briefly for the upload. In a container, the relay dies with the guard."""
        self.end()
        with suppress(OSError):
            if self._control is None:
                sender = self._create_sender()
                sender.buffer.append(self._unsent_messages)
                sender.end = OutputEnd.RUN
                sender.send_chunk(now_ns() + EXIT_TIMEOUT_S * SECOND_NS)
                return
            try:
                self._control.settimeout(EXIT_TIMEOUT_S)
                self._control.recv(1)
            finally:
                self._control.close()

    def _create_sender(self) -> OutputChunkSender:
        fields: RequestFields = {"term": self._term, "attempt": max(1, self._attempt)}
        if self._unlogged:
            fields["unlogged"] = self._unlogged
        return OutputChunkSender(self._call, fields)

    def _send(self, data: bytes) -> None:
        if self._control is not None and not self._has_ended:
            with suppress(OSError):  # the agent has rejected the upload, or the relay was killed
                self._control.sendall(data)


def select_streams(*, stdout_may_be_data: bool) -> tuple[set[int], str]:
    """Return the descriptors whose output is logged, and the `UnloggedOutput` of the others, or ""."""
    # Behind the relay, the job would write to a pipe and lose its terminal.
    if os.isatty(1) or os.isatty(2):
        return set(), UnloggedOutput.TERMINAL
    candidates = message_streams(stdout_may_be_data=stdout_may_be_data)
    streams = {descriptor for descriptor in candidates if not _is_named_file(descriptor)}
    return streams, "" if streams == {1, 2} else UnloggedOutput.REDIRECTED


def _is_named_file(descriptor: int) -> bool:
    """Return whether a stream goes to a file, other than the unlinked one in which cron collects its mail."""
    status = os.fstat(descriptor)
    return stat.S_ISREG(status.st_mode) and status.st_nlink > 0
