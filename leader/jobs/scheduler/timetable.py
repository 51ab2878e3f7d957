"""Decide which lines to call, from readings of the wall clock. Times are Unix milliseconds.

A system cron makes up for the minutes that it has slept through. In a cluster, another node has probably run
them, and a call that is minutes late could repeat a run that the Redis servers no longer store. So a minute
that is noticed late is skipped. If no replica called it, the missed-run check reports it, and the launcher
may start it with the proofs of R11 and R12. That check uses the same `due_times`.

After a step back of the clock, lines with a wildcard in the minute or hour continue, since they stand for an
interval. A line with a fixed time has had its run, and waits until the clock passes the latest minute seen.
The exception is a time that the clock has only jumped over, and that has not really come yet.
As in cron(8), a step of more than three hours is a correction, after which all lines follow the new time.
"""

from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from leader.base.durations import MINUTE_MS
from leader.base.immutable import immutable
from leader.model.gap import MAX_CALL_DELAY_MS
from leader.model.inventory import CLOCK_CHANGE_MARGIN_MS
from leader.model.schedule import Schedule, TimeZone

MAX_NOTICE_DELAY_MS = 10_000


@immutable
class ScheduledLine:
    """A crontab line, as it is called."""

    job: str
    schedule: Schedule
    zone_name: str
    """Its `CRON_TZ`, or "" for the scheduler's zone."""
    command: str
    stdin: str
    settings: Mapping[str, str]
    has_inner_guard: bool
    """Whether the command asks the agent again, as in `leader is-leader && job`."""


class DueCall(NamedTuple):
    """A line, and the minute for which it is called."""

    line: ScheduledLine
    due_ms: int


class SkippedMinutes(NamedTuple):
    """The first and last of some minutes that were noticed too late."""

    first_ms: int
    last_ms: int


class ClockProgress(NamedTuple):
    """What has happened since the previous reading of the clock."""

    is_new_minute: bool = False
    skipped: SkippedMinutes | None = None
    expired: tuple[DueCall, ...] = ()
    """The calls that were still pending, and are now too late."""


class JumpedMinutes:
    """The minutes that a step forward of the clock has jumped over, in case that step is taken back.

    At 1:00 the clock jumps to 3:00, and soon returns. The line of 2:00 was never called, but 2:00 now looks
    like a repeated time, at which a line with a fixed time is not called. This class remembers that 2:00 was
    jumped over, so that the line is called after all.

    It is not enough that this replica has never called 2:00. The replica may have been frozen at 2:00, or its
    clock may return to 1:30 when the true time is 2:30. In both cases, another replica has already started
    that run. So a minute is remembered only while the uptime, which no step changes, shows that the minute is
    not over.
    """

    def __init__(self) -> None:
        self._minutes_ms: set[int] = set()
        self._offset_ms: int | None = None
        """The clock minus the uptime, at the previous reading."""
        self._offset_before_steps_ms = 0

    def update(self, now_ms: int, uptime_ms: int, latest_minute_ms: int) -> None:
        """Note a reading of both clocks. `latest_minute_ms` is the latest minute of all earlier readings."""
        previous_offset_ms, self._offset_ms = self._offset_ms, now_ms - uptime_ms
        if previous_offset_ms is None:
            return
        if not self._minutes_ms:
            self._offset_before_steps_ms = previous_offset_ms
        # A step back to any earlier time is a correction, after which all lines are called anyway.
        oldest_ms = now_ms - CLOCK_CHANGE_MARGIN_MS
        after_ms = max(uptime_ms + previous_offset_ms, latest_minute_ms, oldest_ms)
        self._minutes_ms.update(range(after_ms - after_ms % MINUTE_MS + MINUTE_MS, now_ms, MINUTE_MS))
        oldest_ms = max(oldest_ms, uptime_ms + self._offset_before_steps_ms - MAX_NOTICE_DELAY_MS)
        self._minutes_ms = {minute_ms for minute_ms in self._minutes_ms if minute_ms >= oldest_ms}

    def take(self, minute_ms: int) -> bool:
        """Return whether a minute is one of these, and forget it, so that it is called only once."""
        was_jumped = minute_ms in self._minutes_ms
        self._minutes_ms.discard(minute_ms)
        return was_jumped


class Timetable:
    """Turns readings of the clock into `pending` calls. Call `advance` before taking each of them."""

    def __init__(
        self, lines: Sequence[ScheduledLine], zone_of: Callable[[str], TimeZone], started_ms: int
    ) -> None:
        """Begin with the first minute after `started_ms`. `zone_of` resolves a line's `zone_name`."""
        self.pending: deque[DueCall] = deque()
        self._lines, self._zone_of = lines, zone_of
        self._minute_ms = self._latest_minute_ms = started_ms - started_ms % MINUTE_MS
        self._jumped = JumpedMinutes()
        self._is_stopped = False

    def stop(self) -> None:
        """Begin no further minute. The pending calls stay, since all other replicas may be stopping too."""
        self._is_stopped = True

    def advance(self, now_ms: int, uptime_ms: int) -> ClockProgress:
        """Drop the calls that are too late, and add those of a minute that has just begun.

        Two marks are needed, because the clock can be set back:

        - `_minute_ms` follows the clock both ways, and a minute begins only when this mark moves forwards. A
          step from 2:00:05 back to 1:59:55 changes the minute, but must not call the lines of 1:59 again.
        - `_latest_minute_ms` stays ahead, and tells `_due_calls` that a minute is repeated. The lines with a
          wildcard in the minute or hour are still called in such a minute. If only new minutes were called,
          nothing would run for an hour after a step from 3:00 back to 2:00.
        """
        expired: tuple[DueCall, ...] = ()
        # The clock may have moved either way. All pending calls are of one minute, since they expire before
        # the next one begins, so the first stands for all.
        if self.pending and abs(now_ms - self.pending[0].due_ms) > MAX_CALL_DELAY_MS:
            expired, self.pending = tuple(self.pending), deque()
        previous_ms, minute_ms = self._minute_ms, now_ms - now_ms % MINUTE_MS
        self._minute_ms = minute_ms
        self._jumped.update(now_ms, uptime_ms, self._latest_minute_ms)
        if self._latest_minute_ms - now_ms > CLOCK_CHANGE_MARGIN_MS:
            self._latest_minute_ms = minute_ms  # a correction: no line waits for the wrong time to return
            self._jumped = JumpedMinutes()
        if minute_ms <= previous_ms or self._is_stopped:
            return ClockProgress(expired=expired)
        is_in_time = now_ms - minute_ms <= MAX_NOTICE_DELAY_MS
        if is_in_time:
            self.pending += self._due_calls(minute_ms)
        self._latest_minute_ms = max(self._latest_minute_ms, minute_ms)
        # Normally this range is empty: the minute follows the previous one, and was noticed in time.
        skipped = SkippedMinutes(previous_ms + MINUTE_MS, minute_ms - MINUTE_MS if is_in_time else minute_ms)
        return ClockProgress(True, skipped if skipped.first_ms <= skipped.last_ms else None, expired)

    def _due_calls(self, minute_ms: int) -> list[DueCall]:
        is_repeated = not self._jumped.take(minute_ms) and minute_ms <= self._latest_minute_ms
        zones = {name: self._zone_of(name) for name in {line.zone_name for line in self._lines}}
        return [
            DueCall(line, minute_ms)
            for line in self._lines
            # Exactly the lines with a fixed time adjust for summer time.
            if not (is_repeated and line.schedule.adjusts_for_dst)
            if minute_ms in line.schedule.due_times(zones[line.zone_name], minute_ms - 1, minute_ms)
        ]
