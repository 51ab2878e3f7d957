"""The agent's log: one text or JSON line per event on standard error.

Lines have a timestamp unless the journal adds one. Untrusted text is sanitized, and repeated lines are
rate-limited so that no client can fill a disk.

A separate thread does the writing, because a terminal after Ctrl-S or a stalled pipe blocks indefinitely.
When its queue is full, lines are dropped and replaced by a count.
"""

import io
import json
import logging
import os
import sys
import threading
import traceback
from collections import deque
from collections.abc import Callable
from io import TextIOWrapper
from typing import TextIO

from leader.base import clock
from leader.base.sanitize import printable
from leader.base.threads import start_with_signals_blocked

MAX_PENDING_LINES = 1000
FLUSH_TIMEOUT_S = 2.0
"""How long process exit waits for a line, counted from when it reached the head of the queue."""


class BackgroundLogWriter(io.BufferedIOBase):
    """A non-blocking stream that queues lines and writes them in order on a background thread."""

    name = "<stderr>"

    def __init__(self, stream: TextIO, format_dropped: Callable[[int], str]) -> None:
        """Start the thread. `format_dropped` builds the line that reports a number of dropped lines."""
        self._stream = stream
        self._format_dropped = format_dropped
        self._pending: deque[bytes | int] = deque()
        """Lines, and counts of lines dropped between them. The first item is being written."""
        self._head_since = 0
        self._changed = threading.Condition()
        start_with_signals_blocked(threading.Thread(target=self._write_loop, name="log", daemon=True))

    def writable(self) -> bool:
        """Return True: the stream always accepts lines."""
        return True

    def write(self, line: bytes, /) -> int:  # type: ignore[override]  # a text stream passes only bytes
        """Queue a line, or drop and count it if the queue is full."""
        with self._changed:
            if not self._pending:
                self._head_since = clock.now_ns()
            if len(self._pending) < MAX_PENDING_LINES:
                self._pending.append(line)
            elif isinstance(self._pending[-1], int):
                self._pending[-1] += 1
            else:
                self._pending.append(1)
            self._changed.notify_all()
        return len(line)

    def finish(self) -> None:
        """Wait until the queue is empty or the flush timeout expires."""
        with self._changed:
            waited_s = (clock.now_ns() - self._head_since) / 1e9
            self._changed.wait_for(lambda: not self._pending, FLUSH_TIMEOUT_S - waited_s)

    def _write_loop(self) -> None:
        dropped = 0
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._pending)
                first = self._pending[0]
            dropped = (
                self._write_line(b"", dropped + first)
                if isinstance(first, int)
                else self._write_line(first, dropped)
            )
            with self._changed:
                self._pending.popleft()
                self._head_since = clock.now_ns()
                self._changed.notify_all()

    def _write_line(self, line: bytes, dropped: int) -> int:
        """Write a log line, preceded by a notice if `dropped` earlier lines were lost.

        Return the number of lost lines that have not been reported yet.
        """
        text = (self._format_dropped(dropped).encode() if dropped else b"") + line
        try:
            while text:
                text = text[os.write(self._stream.fileno(), text) :]
        except OSError:  # the disk is full, or the reader gone
            return dropped + bool(line)
        return 0


RATE_LIMIT_BURST = 20
RATE_LIMIT_INTERVAL_NS = 10_000_000_000
"""The rate limit for similar lines: an initial burst, then one per interval."""

MAX_BUCKETS = 256

log = logging.getLogger("leader")


class TextLogFormatter(logging.Formatter):
    """Format log records as `TIME LEVEL message key=value …`, optionally without the time."""

    def __init__(self, *, with_time: bool) -> None:
        super().__init__()
        self._with_time = with_time

    def format(self, record: logging.LogRecord) -> str:
        """Format the record as one line of printable text."""
        fields = "".join(f" {key}={_quote(value)}" for key, value in fields_of(record).items())
        stamp = f"{clock.utc_iso(int(record.created * 1000))} " if self._with_time else ""
        return printable(f"{stamp}{record.levelname.lower():<7} {record.getMessage()}{fields}")


class JsonLogFormatter(logging.Formatter):
    """Format log records as JSON objects with time, level, message and fields."""

    def format(self, record: logging.LogRecord) -> str:
        """Format the record as one line of JSON."""
        stamp = clock.utc_iso(int(record.created * 1000))
        line = {
            "time": stamp,
            "level": record.levelname.lower(),
            "message": record.getMessage(),
            **fields_of(record),
        }
        return printable(json.dumps(line, ensure_ascii=False, default=str))


class LogRateLimiter(logging.Filter):
    """A logging filter that limits the rate of similar records.

    Records are similar if they share the source line, event, Redis server, election and user. The next record
    that passes the filter reports how many were dropped.
    """

    def __init__(self) -> None:
        super().__init__()
        self._buckets: dict[tuple[object, ...], _TokenBucket] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether the record is within the rate limit."""
        now, fields = clock.now_ns(), fields_of(record)
        labels = (
            getattr(record, "event", ""),
            fields.get("instance"),
            fields.get("uid"),
            fields.get("election"),
        )
        key = (record.pathname, record.lineno, *labels)
        bucket = self._buckets.pop(key, None) or _TokenBucket(now)
        self._buckets[key] = bucket  # keeps the least recently used bucket first
        if len(self._buckets) > MAX_BUCKETS:
            del self._buckets[next(iter(self._buckets))]
        dropped = bucket.dropped
        if not bucket.try_acquire(now):
            return False
        if dropped:
            record.fields = {**fields, "left_out": dropped}
        return True


class _TokenBucket:
    """The token bucket that enforces the rate limit for one kind of log record."""

    def __init__(self, now: int) -> None:
        self.dropped = 0
        self._tokens, self._refilled_at = RATE_LIMIT_BURST, now

    def try_acquire(self, now: int) -> bool:
        refill = (now - self._refilled_at) // RATE_LIMIT_INTERVAL_NS
        self._tokens = min(RATE_LIMIT_BURST, self._tokens + refill)
        self._refilled_at += refill * RATE_LIMIT_INTERVAL_NS
        if self._tokens == 0:
            self.dropped += 1
            return False
        self._tokens, self.dropped = self._tokens - 1, 0
        return True


def fields_of(record: logging.LogRecord) -> dict[str, object]:
    """Return the fields attached by `log.info(..., extra={"fields": {...}})`, and any traceback."""
    fields: dict[str, object] = getattr(record, "fields", {})
    if not record.exc_info:
        return fields
    # As a field, the traceback is escaped: an exception's message may quote untrusted text.
    return {**fields, "traceback": "".join(traceback.format_exception(record.exc_info[1]))}


def _quote(value: object) -> str:
    text = str(value)
    return json.dumps(text, ensure_ascii=False) if not text or " " in text or '"' in text else text


class NonBlockingLogHandler(logging.StreamHandler[TextIO]):
    """A log handler that writes on a thread. `logging.shutdown` waits briefly for it at exit."""

    def __init__(self, stream: TextIO, formatter: logging.Formatter) -> None:
        def format_dropped(count: int) -> str:
            lines = "1 line was" if count == 1 else f"{count} lines were"
            message = f"{lines} lost: the log was not read, or could not be written"
            record = logging.LogRecord(log.name, logging.WARNING, __file__, 0, message, None, None)
            return f"{formatter.format(record)}\n"

        self._writer = BackgroundLogWriter(stream, format_dropped)
        super().__init__(
            TextIOWrapper(self._writer, stream.encoding, "backslashreplace", line_buffering=True)
        )
        self.setFormatter(formatter)

    def close(self) -> None:
        """Flush the queued lines, with a timeout, and close the handler."""
        self._writer.finish()
        super().close()


def set_up(style: str) -> None:
    """Configure logging to standard error; `style` is `text` or `json`.

    `sys.stderr` is redirected through the same queue, so that other output cannot block either.
    """
    stream = sys.stderr
    under_journal = "JOURNAL_STREAM" in os.environ and not stream.isatty()
    handler = NonBlockingLogHandler(
        stream, JsonLogFormatter() if style == "json" else TextLogFormatter(with_time=not under_journal)
    )
    sys.stderr = handler.stream
    rate_limiter = LogRateLimiter()
    handler.addFilter(rate_limiter)
    logging.getLogger("asyncio").addFilter(rate_limiter)  # it warns at each write to a closed client
    log.handlers[:] = [handler]
    log.setLevel(logging.INFO)
    log.propagate = False
