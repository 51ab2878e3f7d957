"""How long each problem has lasted, and whether that is long enough for an alert.

The timers count the machine's uptime, so a wrong clock changes no delay. `timer_file.py` passes them on to
the next agent.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from leader.alerts.readiness import has_lasted, is_booting, since
from leader.alerts.tables import AlertLookup
from leader.base.codec import Count
from leader.problems.model import Problem

LATE_START_MINUTES = 5
"""How long the alert about a miss waits for the late start, if that may still come."""
MAX_HIDDEN_MINUTES = 1
"""How long a timer outlasts a reload or rescan that hides its problem. After that, it may be a new one."""

type ProblemKey = tuple[str, ...]


class ProblemTimer(NamedTuple):
    """The uptimes at which a problem was first and last detected."""

    since_ms: Count
    seen_ms: Count


class ProblemTimers:
    """One node's timers. Each maps a problem's key to the uptime at which its condition began.

    A timer ends at the first check that does not find its condition, unless that is only hidden. Say that the
    crontabs of a and b differ, and a tool reloads b's agent every five minutes. Until its first scan, no node
    can compare them. If that ended the timer, the delay of ten minutes would never pass.

    The timers are separate because all failures of a job share one key. Say that a job has been failing
    since 01:00, and its run of 02:00 is missed. `detected` still says 01:00, and the alert is open. But the
    miss must wait until 02:05 for a late start, and an interrupted run must wait a minute for its node.
    """

    def __init__(self, find_alert: AlertLookup) -> None:
        self._find_alert = find_alert
        self.detected: dict[ProblemKey, int] = {}
        """The current problems."""
        self._hidden: dict[ProblemKey, ProblemTimer] = {}
        """The problems that cannot be seen now, but may still exist."""
        self._checked_ms = 0
        self.awaiting_late_start: dict[ProblemKey, int] = {}
        """The lost runs that may still start late."""
        self.interrupted: dict[ProblemKey, int] = {}
        """The interrupted runs, even if a later run of the job has succeeded."""
        self._previous_interrupted = self.interrupted

    def export(self) -> dict[ProblemKey, ProblemTimer]:
        """Return the timers of the current and the hidden problems."""
        return self._hidden | {key: self._timer_of(key) for key in self.detected}

    def restore(self, timers: Mapping[ProblemKey, ProblemTimer]) -> None:
        """Adopt the timers of the previous agent. Their problems are hidden until this one detects them."""
        self._hidden = dict(timers)

    def note_hidden(self, key: ProblemKey) -> None:
        """Keep the timer of a problem that the last check detected, and that the next one cannot see."""
        self._hidden[key] = self._timer_of(key)

    def _timer_of(self, key: ProblemKey) -> ProblemTimer:
        return ProblemTimer(self.detected[key], self._checked_ms)

    def _detected_since(self, key: ProblemKey, uptime_ms: int) -> int | None:
        hidden = self._hidden.get(key)
        return hidden.since_ms if hidden and _is_recent(hidden, uptime_ms) else self.detected.get(key)

    def begin_check(
        self, detected: Iterable[ProblemKey], awaiting_late_start: Iterable[ProblemKey], uptime_ms: int
    ) -> None:
        """Start or continue the timers of these problems. An interruption must be noted again to go on."""
        self.detected = {key: since(self._detected_since(key, uptime_ms), uptime_ms) for key in detected}
        self._hidden = {
            key: timer
            for key, timer in self._hidden.items()
            if key not in self.detected and _is_recent(timer, uptime_ms)
        }
        self._checked_ms = uptime_ms
        self.awaiting_late_start = {
            key: self.awaiting_late_start.get(key, uptime_ms) for key in awaiting_late_start
        }
        self._previous_interrupted, self.interrupted = self.interrupted, {}

    def note_interruption(self, key: ProblemKey, began_ms: int) -> None:
        """Continue the timer of an interrupted run, or start it at the uptime `began_ms`."""
        self.interrupted[key] = self._previous_interrupted.get(key, began_ms)

    def has_passed_delay(self, problem: Problem, uptime_ms: int) -> bool:
        """Return whether a problem has lasted long enough for an alert, or already has an open one."""
        key, minutes = problem.key, problem.properties.delay_minutes or 0
        # These two come first, so that the open alert of an earlier failure does not shorten their waits.
        if key in self.awaiting_late_start:
            return has_lasted(LATE_START_MINUTES, self.awaiting_late_start[key], uptime_ms)
        if key in self.interrupted:
            return has_lasted(minutes, self.interrupted[key], uptime_ms)
        # A server that fails again just after its return must not wait five minutes to keep its alert open.
        # An event, such as the loss of the last crontab line, has no open state to keep. So it always waits
        # for its delay, even while the alert about an earlier one is undelivered.
        alert = self._find_alert(problem)
        if alert is not None and not alert.is_closed and not problem.properties.is_event:
            return True
        # When all machines boot together, the first one has neither a majority nor a leader for a while.
        if problem.properties.is_outage and is_booting(uptime_ms):
            return False
        return has_lasted(minutes, self._detected_since(key, uptime_ms), uptime_ms)


def _is_recent(timer: ProblemTimer, uptime_ms: int) -> bool:
    return not has_lasted(MAX_HIDDEN_MINUTES, timer.seen_ms, uptime_ms)
