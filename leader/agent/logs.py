"""The agent's log: one line for each transition, as text or as JSON, on standard error.

systemd and cron add the time themselves; on a terminal or in JSON it is part of the line. What others wrote
is made harmless here, and what they cause again and again is left out: nobody fills a disk by that.

A thread of its own waits until the log is read: a terminal after Ctrl-S, or a pipe whose reader hangs, takes
nothing for as long as that lasts. So many lines wait meanwhile; those that come after them are lost, and in
their place a line says how many.

A transition of the agent is also an event for who follows `/v1/events`.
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
"""How long the end of the process waits for a line, from when it was the next to be written."""


class LogWriter(io.BufferedIOBase):
    """Takes each line at once, and writes them to another stream, in order, as fast as that goes."""

    name = "<stderr>"

    def __init__(self, to: TextIO, tell_lost: Callable[[int], str]) -> None:
        """`tell_lost` makes the line that says how many were lost."""
        self._to = to
        self._tell_lost = tell_lost
        self._waiting: deque[bytes | int] = deque()
        """Lines, and how many were lost between them; the first is being written."""
        self._first_since = 0
        self._changed = threading.Condition()
        start_deaf(threading.Thread(target=self._work, name="log", daemon=True))

    def writable(self) -> bool:
        """Whether it takes lines: always."""
        return True

    def write(self, line: bytes, /) -> int:  # type: ignore[override]  # nothing else comes from a text stream
        """Have this line written, unless too many wait already."""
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
        """Return when all is written, or a line has waited for too long."""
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
        """Write a line, after how many were lost before it; return how many are lost and not told now."""
        text = (self._tell_lost(lost).encode() if lost else b"") + line
        try:
            while text:
                text = text[os.write(self._to.fileno(), text) :]
        except OSError:  # the disk is full, or the reader gone
            return lost + bool(line)
        return 0


MOST_AT_ONCE = 20
PACE_NS = 10_000_000_000
"""So many lines of one kind are logged at once, and after that one in so long."""

MOST_KINDS = 256

log = logging.getLogger("leader")


class TextFormatter(logging.Formatter):
    """`TIME LEVEL message key=value …`; without the time where the journal adds it."""

    def __init__(self, *, with_time: bool) -> None:
        super().__init__()
        self._with_time = with_time

    def format(self, record: logging.LogRecord) -> str:
        """Return the line."""
        fields = "".join(f" {key}={_quoted(value)}" for key, value in fields_of(record).items())
        stamp = f"{clock.utc_iso(int(record.created * 1000))} " if self._with_time else ""
        return printable(f"{stamp}{record.levelname.lower():<7} {record.getMessage()}{fields}")


class JsonFormatter(logging.Formatter):
    """One JSON object a line: time, level, message, and the fields."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the object as one line."""
        stamp = clock.utc_iso(int(record.created * 1000))
        line = {
            "time": stamp,
            "level": record.levelname.lower(),
            "message": record.getMessage(),
            **fields_of(record),
        }
        return printable(json.dumps(line, ensure_ascii=False, default=str))


class Restraint(logging.Filter):
    """Lets pass so many lines of one kind at once, then a few; the next that passes says how many did not.

    Lines are of one kind if one place of the program tells one event, of one instance, election or user.
    """

    def __init__(self) -> None:
        super().__init__()
        self._kinds: dict[tuple[object, ...], _Kind] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        """Whether this line is logged."""
        now, fields = clock.now_ns(), fields_of(record)
        about = (
            getattr(record, "event", ""),
            fields.get("instance"),
            fields.get("uid"),
            fields.get("election"),
        )
        key = (record.pathname, record.lineno, *about)
        kind = self._kinds.pop(key, None) or _Kind(now)
        self._kinds[key] = kind  # the one that was silent for the longest time comes first
        if len(self._kinds) > MOST_KINDS:
            del self._kinds[next(iter(self._kinds))]
        left_out = kind.left_out
        if not kind.takes(now):
            return False
        if left_out:
            record.fields = {**fields, "left_out": left_out}
        return True


class _Kind:
    """How many lines of one kind may be logged now: they come back one by one."""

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
    """The fields that `log.info(..., extra={"fields": {...}})` gave a record."""
    fields: dict[str, object] = getattr(record, "fields", {})
    return fields


def _quoted(value: object) -> str:
    text = str(value)
    return json.dumps(text, ensure_ascii=False) if not text or " " in text or '"' in text else text


class Handler(logging.StreamHandler[TextIO]):
    """Writes on a thread; `logging.shutdown`, which the end of the process calls, waits for that a moment."""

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
        """Wait for what is not written yet, but not for long."""
        self._writer.finish()
        super().close()


def set_up(style: str) -> None:
    """Log to standard error from now on; `style` is `text` or `json`.

    Whatever else this process says there goes the same way, so that it waits for no reader either.
    """
    to = sys.stderr
    under_journal = "JOURNAL_STREAM" in os.environ and not to.isatty()
    handler = Handler(to, JsonFormatter() if style == "json" else TextFormatter(with_time=not under_journal))
    sys.stderr = handler.stream
    restraint = Restraint()
    handler.addFilter(restraint)
    logging.getLogger("asyncio").addFilter(restraint)  # it warns at every step of a client that is gone
    log.handlers[:] = [handler]
    log.setLevel(logging.INFO)
    log.propagate = False


Change = dict[str, object]
Listener = Callable[[Change], None]
REMEMBERED_CHANGES = 200


class Changes:
    """The agent's transitions: logged, remembered for a while, and passed on to listeners."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._listeners: list[Listener] = []
        self.recent: deque[Change] = deque(maxlen=REMEMBERED_CHANGES)

    def subscribe(self, listener: Listener) -> Callable[[], None]:
        """Call the listener at each change until the returned function is called."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def tell(self, event: str, message: str, *, level: int = logging.INFO, **fields: object) -> None:
        """Note one transition: its name for programs, a message for people, and its facts."""
        log.log(level, message, extra={"event": event, "fields": fields})
        change: Change = {"event": event, "node": self._node, **fields, "at": clock.utc_iso(clock.wall_ms())}
        self.recent.append(change)
        for listener in tuple(self._listeners):
            listener(change)
