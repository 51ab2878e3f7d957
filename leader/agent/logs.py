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
from collections import deque
from collections.abc import Callable
from io import TextIOWrapper
from typing import TextIO

from leader import clock
from leader.sanitize import printable
from leader.threads import start_deaf

MOST_WAITING = 1000
PATIENCE_S = 2.0
"""How long process exit waits for a line, counted from when it reached the head of the queue."""


class LogWriter(io.BufferedIOBase):
    """A non-blocking stream that queues lines and writes them in order on a background thread."""

    name = "<stderr>"

    def __init__(self, to: TextIO, tell_lost: Callable[[int], str]) -> None:
        """Start the thread. `format_dropped` builds the line that reports a number of dropped lines."""
        self._to = to
        self._tell_lost = tell_lost
        self._waiting: deque[bytes | int] = deque()
        """Lines, and counts of lines dropped between them. The first item is being written."""
        self._first_since = 0
        self._changed = threading.Condition()
        start_deaf(threading.Thread(target=self._work, name="log", daemon=True))

    def writable(self) -> bool:
        """Return True: the stream always accepts lines."""
        return True

    def write(self, line: bytes, /) -> int:  # type: ignore[override]  # nothing else comes from a text stream
        """Queue a line, or drop and count it if the queue is full."""
        with self._changed:
            if not self._waiting:
                self._first_since = clock.now_ns()
            if len(self._waiting) < MOST_WAITING:
                self._waiting.append(line)
            elif isinstance(self._waiting[-1], int):
                self._waiting[-1] += 1
            else:
                self._waiting.append(1)
            self._changed.notify_all()
        return len(line)

    def finish(self) -> None:
        """Wait until the queue is empty or the flush timeout expires."""
        with self._changed:
            waited_s = (clock.now_ns() - self._first_since) / 1e9
            self._changed.wait_for(lambda: not self._waiting, PATIENCE_S - waited_s)

    def _work(self) -> None:
        lost = 0
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._waiting)
                first = self._waiting[0]
            lost = self._put(b"", lost + first) if isinstance(first, int) else self._put(first, lost)
            with self._changed:
                self._waiting.popleft()
                self._first_since = clock.now_ns()
                self._changed.notify_all()

    def _put(self, line: bytes, lost: int) -> int:
        """Write the count of dropped lines, then this line; return the count still unreported."""
        text = (self._tell_lost(lost).encode() if lost else b"") + line
        try:
            while text:
                text = text[os.write(self._to.fileno(), text) :]
        except OSError:  # the disk is full, or the reader gone
            return lost + bool(line)
        return 0


MOST_AT_ONCE = 20
PACE_NS = 10_000_000_000
"""The rate limit for similar lines: an initial burst, then one per interval."""

MOST_KINDS = 256

log = logging.getLogger("leader")


class TextFormatter(logging.Formatter):
    """Format log records as `TIME LEVEL message key=value …`, optionally without the time."""

    def __init__(self, *, with_time: bool) -> None:
        super().__init__()
        self._with_time = with_time

    def format(self, record: logging.LogRecord) -> str:
        """Format the record as one line of printable text."""
        fields = "".join(f" {key}={_quoted(value)}" for key, value in fields_of(record).items())
        stamp = f"{clock.utc_iso(int(record.created * 1000))} " if self._with_time else ""
        return printable(f"{stamp}{record.levelname.lower():<7} {record.getMessage()}{fields}")


class JsonFormatter(logging.Formatter):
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


class Restraint(logging.Filter):
    """Rate-limit similar log records, and add the number dropped to the next one that passes.

    Records are similar if they share the source line, event, Redis server, election and user.
    """

    def __init__(self) -> None:
        super().__init__()
        self._kinds: dict[tuple[object, ...], _Kind] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether the record is within the rate limit."""
        now, fields = clock.now_ns(), fields_of(record)
        about = (
            getattr(record, "event", ""),
            fields.get("instance"),
            fields.get("uid"),
            fields.get("election"),
        )
        key = (record.pathname, record.lineno, *about)
        kind = self._kinds.pop(key, None) or _Kind(now)
        self._kinds[key] = kind  # keeps the least recently used bucket first
        if len(self._kinds) > MOST_KINDS:
            del self._kinds[next(iter(self._kinds))]
        left_out = kind.left_out
        if not kind.takes(now):
            return False
        if left_out:
            record.fields = {**fields, "left_out": left_out}
        return True


class _Kind:
    """The token bucket that enforces the rate limit for one kind of log record."""

    def __init__(self, now: int) -> None:
        self.left_out = 0
        self._left, self._since = MOST_AT_ONCE, now

    def takes(self, now: int) -> bool:
        regained = (now - self._since) // PACE_NS
        self._left = min(MOST_AT_ONCE, self._left + regained)
        self._since += regained * PACE_NS
        if self._left == 0:
            self.left_out += 1
            return False
        self._left, self.left_out = self._left - 1, 0
        return True


def fields_of(record: logging.LogRecord) -> dict[str, object]:
    """Return the fields attached by `log.info(..., extra={"fields": {...}})`."""
    fields: dict[str, object] = getattr(record, "fields", {})
    return fields


def _quoted(value: object) -> str:
    text = str(value)
    return json.dumps(text, ensure_ascii=False) if not text or " " in text or '"' in text else text


class Handler(logging.StreamHandler[TextIO]):
    """A log handler that writes on a thread. `logging.shutdown` waits briefly for it at exit."""

    def __init__(self, to: TextIO, formatter: logging.Formatter) -> None:
        def tell_lost(count: int) -> str:
            lines = "1 line was" if count == 1 else f"{count} lines were"
            words = f"{lines} lost: the log was not read, or could not be written"
            record = logging.LogRecord(log.name, logging.WARNING, __file__, 0, words, None, None)
            return f"{formatter.format(record)}\n"

        self._writer = LogWriter(to, tell_lost)
        super().__init__(TextIOWrapper(self._writer, to.encoding, "backslashreplace", line_buffering=True))
        self.setFormatter(formatter)

    def close(self) -> None:
        """Flush the queued lines, with a timeout, and close the handler."""
        self._writer.finish()
        super().close()


def set_up(style: str) -> None:
    """Configure logging to standard error; `style` is `text` or `json`.

    `sys.stderr` is redirected through the same queue, so that other output cannot block either.
    """
    to = sys.stderr
    under_journal = "JOURNAL_STREAM" in os.environ and not to.isatty()
    handler = Handler(to, JsonFormatter() if style == "json" else TextFormatter(with_time=not under_journal))
    sys.stderr = handler.stream
    restraint = Restraint()
    handler.addFilter(restraint)
    logging.getLogger("asyncio").addFilter(restraint)  # it warns at each write to a closed client
    log.handlers[:] = [handler]
    log.setLevel(logging.INFO)
    log.propagate = False
