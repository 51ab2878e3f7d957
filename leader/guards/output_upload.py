"""The upload of one attempt's output to the agent's log, in the chunks of `model/output_chunks.py`.

It runs in a thread of the relay. The relay only appends to a bounded buffer, so a hung agent never slows the
job. The guard controls the upload through a socket, from `output_log.py`.
"""

import _socket
import _thread
import os
import time
from binascii import b2a_base64

from leader.api.claims import OK, SERVER_ERROR, JobInvocation, RequestFields, exchange, read_head
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from leader.errors import AgentUnreachable, suppress
from leader.fastpath import remaining_timeout_s
from leader.model.output_chunks import (
    LOG_HEAD_BYTES,
    LOG_TAIL_BYTES,
    MAX_CHUNK_BYTES,
    MAX_UPLOAD_PAUSE_S,
    UPLOAD_TIMEOUT_S,
    OutputEnd,
)

CHUNKS_PER_SECOND = 4
"""The rate limit while the command runs."""
REQUEST_TIMEOUT_NS = 5 * SECOND_NS
EXIT_TIMEOUT_S = 1
"""How long an unfinished upload may delay the guard's exit."""
MIN_BACKOFF_S, MAX_BACKOFF_S = 0.25, 1.0
PAUSE_FACTOR = 15
"""An upload is in the agent's queue for a sixteenth of the time, so 500 uploads can share its 32 places."""
DRAIN_POLL_S = 0.1
END_MARKERS = {OutputEnd.ATTEMPT: b"\xfe", OutputEnd.RUN: b"\xff"}
"""The last byte on the control socket. The guard's messages precede it in UTF-8, which never has these."""


class OutputBuffer:
    """The head and the tail of an attempt's output. One thread may append while another reads."""

    def __init__(self) -> None:
        self.size = 0
        """The size of the whole output, including omitted bytes."""
        self._head, self._tail = bytearray(), bytearray()
        self._lock = _thread.allocate_lock()

    def skippable_bytes(self, size: int) -> int:
        """Return how many of the next `size` bytes would be omitted at once, and so need not be read."""
        return 0 if self.size < LOG_HEAD_BYTES else max(0, size - LOG_TAIL_BYTES)

    def append(self, data: bytes, skipped_bytes: int = 0) -> None:
        """Add `data`, which follows `skipped_bytes` that were not read."""
        with self._lock:
            self._head += data[: LOG_HEAD_BYTES - len(self._head)]
            self._tail += data[-LOG_TAIL_BYTES:]
            del self._tail[:-LOG_TAIL_BYTES]
            self.size += skipped_bytes + len(data)

    def append_lines(self, lines: bytes) -> None:
        """Add text that must begin on a new line."""
        self.append(lines if not self._tail or self._tail.endswith(b"\n") else b"\n" + lines)

    def read_chunk(self, position: int) -> tuple[int, bytes]:
        """Return the position and data of the first chunk that is still kept, from `position` on."""
        with self._lock:
            if position < len(self._head):
                return position, bytes(self._head[position : position + MAX_CHUNK_BYTES])
            tail_position = self.size - len(self._tail)
            offset = max(0, position - tail_position)
            return tail_position + offset, bytes(self._tail[offset : offset + MAX_CHUNK_BYTES])


class OutputChunkSender:
    """Posts the content of a buffer to the agent, in order."""

    def __init__(self, call: JobInvocation, fields: RequestFields) -> None:
        """Prepare the requests, each of which includes `fields`."""
        self.buffer = OutputBuffer()
        self.end = ""
        """The `OutputEnd`, once the buffer is complete."""
        self.is_finished = False
        """Whether the agent has stored the last chunk, or has rejected one."""
        self._call, self._fields = call, fields
        self._path = os.path.abspath(call.path)  # noqa: PTH100 - the relay changes its directory
        self._position = 0
        self._must_announce_unlogged = "unlogged" in fields
        self._pending: RequestFields | None = None
        """A chunk that the agent may already have, and that is therefore repeated unchanged."""

    def send_chunk(self, deadline_ns: int) -> bool:
        """Post the next chunk, if there is one, and return whether the agent has stored it."""
        chunk = self._pending = self._pending or self._next_chunk()
        if chunk is None or self.is_finished:
            return False
        try:
            response = exchange(self._path, self._call.request("output", chunk), deadline_ns)
            status, _ = read_head(self._path, response)
        except AgentUnreachable:
            return False
        if status < SERVER_ERROR:
            self._pending = None
            self.is_finished = status != OK or "end" in chunk
        return status == OK

    def send_rest(self) -> None:
        """Post all remaining chunks, unless one of them times out.

        When 500 jobs end together, the agent queues 32 chunks and refuses the others. Retries alone do not
        solve that. An accepted upload that sends its next chunk at once takes the place that it has just
        freed, so the refused uploads time out. If they retry faster, the agent spends its time on refusing
        them.

        So an upload pauses after each chunk, for `PAUSE_FACTOR` times as long as the request took: 1.5 s
        after a request of 0.1 s. There are no pauses within the first `EXIT_TIMEOUT_S`, because in a
        container the upload has only as long as the guard waits for it.
        """
        full_speed_until_ns = now_ns() + EXIT_TIMEOUT_S * SECOND_NS
        while (request_s := self._send_with_retries()) is not None and not self.is_finished:
            if now_ns() >= full_speed_until_ns:
                time.sleep(min(PAUSE_FACTOR * request_s, MAX_UPLOAD_PAUSE_S))

    def _send_with_retries(self) -> float | None:
        """Post the next chunk. Return the seconds that its successful request took, or None without one."""
        deadline_ns, backoff_s = now_ns() + UPLOAD_TIMEOUT_S * SECOND_NS, MIN_BACKOFF_S
        while (started_ns := now_ns()) < deadline_ns:
            if self.send_chunk(deadline_ns):
                return (now_ns() - started_ns) / SECOND_NS
            if self.is_finished:
                break
            jitter = 0.5 + os.urandom(1)[0] / 255
            time.sleep(backoff_s * jitter)
            backoff_s = min(2 * backoff_s, MAX_BACKOFF_S)
        return None

    def _next_chunk(self) -> RequestFields | None:
        position, data = self.buffer.read_chunk(self._position)
        if not (data or self.end or self._must_announce_unlogged):
            return None
        self._position, self._must_announce_unlogged = position + len(data), False
        chunk = self._fields | {"position": position, "data": b2a_base64(data, newline=False).decode()}
        if self.end and self._position == self.buffer.size:
            chunk["end"] = self.end
        return chunk


class OutputUpload:
    """Sends an attempt's output every second, and the rest when the guard ends the attempt."""

    def __init__(
        self,
        sender: OutputChunkSender,
        streams: set[int],
        control: _socket.socket,
        previous: _socket.socket | None,
    ) -> None:
        """Prepare to log the output that goes to the descriptors `streams`.

        `control` is connected to the guard, and is closed when the upload ends.
        `previous` is the guard's end of the previous attempt's control socket.
        """
        self.buffer = sender.buffer
        self.streams = streams
        self.sockets = [control] if previous is None else [control, previous]
        self.is_drained = not streams
        """Whether all of the command's output is in the buffer. The relay sets it, and then adds no more."""
        self._sender, self._control, self._previous = sender, control, previous
        self._messages, self._end = b"", ""
        self._finished = _thread.allocate_lock()
        self._has_thread = False

    def start(self) -> None:
        """Run the upload in a thread."""
        self._finished.acquire()
        with suppress(RuntimeError):  # the user's process limit is reached
            _thread.start_new_thread(self._run_in_thread, ())
            self._has_thread = True

    def join(self) -> None:
        """Wait for the thread, or do its work now if it could not start."""
        if self._has_thread:
            self._finished.acquire()
        else:
            self.run()

    def run(self) -> None:
        """Upload until the attempt's log is complete, rejected or given up."""
        try:
            # After a short retry delay, the end of the run could overtake the previous attempt's output.
            if self._previous is not None:
                with suppress(OSError):
                    self._previous.recv(1)
            while not (self._sender.is_finished or self._wait_for_end(now_ns() + SECOND_NS)):
                self._send_new_output()
            self._sender.end = self._end
            self._sender.send_rest()
        finally:
            self.close()

    def close(self) -> None:
        """Close this process's copies of the sockets."""
        for sock in self.sockets:
            sock.close()

    def _run_in_thread(self) -> None:
        try:
            self.run()
        finally:
            self._finished.release()

    def _send_new_output(self) -> None:
        """Post one second's chunks. During a retry delay, that is all of them."""
        count = 0
        while count < CHUNKS_PER_SECOND or self.is_drained:
            if not self._sender.send_chunk(now_ns() + REQUEST_TIMEOUT_NS):
                return
            count += 1

    def _wait_for_end(self, deadline_ns: int) -> bool:
        """Add the guard's messages to the buffer until the deadline, or return True once it is complete."""
        while now_ns() < deadline_ns:
            if self._end:
                time.sleep(DRAIN_POLL_S)  # a stalled reader of the output is blocking the relay
            else:
                self._receive(deadline_ns)
            if self.is_drained:
                if self._messages:
                    self.buffer.append_lines(self._messages)
                    self._messages = b""
                if self._end:
                    return True
        return False

    def _receive(self, deadline_ns: int) -> None:
        try:
            self._control.settimeout(remaining_timeout_s(deadline_ns))
            # If the guard was killed, no attempt follows.
            data = self._control.recv(MAX_CHUNK_BYTES) or END_MARKERS[OutputEnd.RUN]
        except TimeoutError:
            return
        self._end = next((end for end, marker in END_MARKERS.items() if data.endswith(marker)), "")
        self._messages += data[:-1] if self._end else data
