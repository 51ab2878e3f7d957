"""The agent's log: one text or JSON line per event on standard error.

Text lines begin with the time or, for the journal, with their priority. Untrusted text is sanitized, and
repeated lines are rate-limited so that no client can fill a disk.
"""

import json
import logging
import sys
import traceback
from io import TextIOWrapper
from typing import TextIO

from leader.base import clock
from leader.base.log_writer import BackgroundLogWriter
from leader.base.paths import is_stderr_journal
from leader.base.sanitize import printable

RATE_LIMIT_BURST = 20
RATE_LIMIT_INTERVAL_NS = 10_000_000_000
"""The rate limit for similar lines: an initial burst, then one per interval."""

MAX_BUCKETS = 256

JOURNAL_PREFIXES = {
    logging.CRITICAL: "<2>",
    logging.ERROR: "<3>",
    logging.WARNING: "<4>",
    logging.INFO: "<6>",
}
"""The journal removes such a prefix, and takes it as the line's priority. Source: sd-daemon(3)."""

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


class JournalLogFormatter(TextLogFormatter):
    """Format log records as text with a priority, and without the time, which the journal adds."""

    def __init__(self) -> None:
        super().__init__(with_time=False)

    def format(self, record: logging.LogRecord) -> str:
        """Format the record as one line, with its priority as a prefix."""
        return JOURNAL_PREFIXES.get(record.levelno, "") + super().format(record)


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
        labels = map(fields.get, ("instance", "uid", "election"))
        key = record.pathname, record.lineno, getattr(record, "event", ""), *labels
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
        def format_warning(message: str) -> bytes:
            record = logging.LogRecord(log.name, logging.WARNING, __file__, 0, message, None, None)
            return f"{formatter.format(record)}\n".encode()

        self._writer = BackgroundLogWriter(stream.fileno, format_warning)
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
    text_formatter = JournalLogFormatter() if is_stderr_journal() else TextLogFormatter(with_time=True)
    handler = NonBlockingLogHandler(stream, JsonLogFormatter() if style == "json" else text_formatter)
    sys.stderr = handler.stream
    rate_limiter = LogRateLimiter()
    handler.addFilter(rate_limiter)
    logging.getLogger("asyncio").addFilter(rate_limiter)  # it warns at each write to a closed client
    log.handlers[:] = [handler]
    log.setLevel(logging.INFO)
    log.propagate = False
