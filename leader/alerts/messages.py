"""The messages that `[jobs] on_trouble` commands get, and their text. `summary.py` has their first line."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import NamedTuple

from leader.alerts.notification_policy import Notification
from leader.base import clock
from leader.base.durations import format_duration
from leader.base.plurals import format_count, list_names
from leader.base.sanitize import printable
from leader.model.faults import FaultText
from leader.problems.kinds import STATUS, ProblemKind
from leader.problems.model import AlertResolution, Problem
from leader.problems.outages import FORECAST_LABELS, Outage

MAX_TEXT_BYTES = 100_000
"""The kernel starts no command with a variable of more than 128 KiB. Source: MAX_ARG_STRLEN, execve(2)."""
MAX_SHORT_TEXT_BYTES = 1000
"""The limit of a short message. Some chat and pager services accept little more."""
MAX_OUTAGE_RANGE_MS = 600_000
"""A wider range shows only how rarely the jobs run, since their last start bounds it."""


class AlertMessage(NamedTuple):
    """The input of one call of an alert command, and the notifications that it delivers."""

    text: str
    notifications: Sequence[Notification] = ()
    summary: str = ""
    """The sender adds it, since it depends on the cluster's current state."""
    outage_jobs: Sequence[str] = ()
    """The failing jobs whose own alerts must wait for a majority. A message about its loss names them."""

    @property
    def jobs(self) -> list[str]:
        """The sorted names of the affected jobs."""
        problems = [entry.alert.problem for entry in self.notifications]
        jobs = {problem.exported_job for problem in problems if problem.job}
        if any(problem.kind == ProblemKind.NO_MAJORITY for problem in problems):
            jobs.update(self.outage_jobs)
        return sorted(jobs)

    def environment(self) -> dict[str, str]:
        """Return the message as environment variables."""
        jobs = " ".join(_take_within(self.jobs, MAX_TEXT_BYTES))
        return {"LEADER_SUMMARY": self.summary, "LEADER_TEXT": self.text, "LEADER_JOBS": jobs}


def build_message(notifications: Sequence[Notification], max_bytes: int = MAX_TEXT_BYTES) -> AlertMessage:
    """Build a message with a line for each notification. Those that ended under a mute share one."""
    described = [entry for entry in notifications if not entry.was_muted]
    text = format_text(described, max_bytes)
    if len(described) == len(notifications):
        return AlertMessage(text, notifications)
    whole = "\n".join(filter(None, (text, _format_muted(notifications))))
    # Without room for that line, its alerts stay due, and get the next message.
    has_room = not described or len(whole.encode()) <= max_bytes
    return AlertMessage(whole, notifications) if has_room else AlertMessage(text, described)


def format_text(notifications: Sequence[Notification], max_bytes: int = MAX_TEXT_BYTES) -> str:
    """Return one line per notification. If they exceed `max_bytes`, return the first ones and a footer."""
    forecasts = _list_forecasts(notifications)
    # The last line needs no line break.
    lines = list(_take_within(chain(map(format_line, notifications), forecasts), max_bytes + 1))
    if len(lines) == len(notifications) + len(forecasts):
        return "\n".join(lines)
    footer = _format_counts(notifications) if max_bytes <= MAX_SHORT_TEXT_BYTES else "and more: leader jobs"
    room = max_bytes - len(footer) - 1
    start = "\n".join(_take_within(lines, room)) or truncate(format_line(notifications[0]), room)
    return f"{start}\n{footer}"


def _take_within(texts: Iterable[str], max_bytes: int) -> Iterator[str]:
    """Yield the first texts that fit into `max_bytes`, with a separator of one byte after each."""
    for text in texts:
        max_bytes -= len(text.encode()) + 1
        if max_bytes < 0:
            return
        yield text


def _format_muted(notifications: Sequence[Notification]) -> str:
    muted = [entry.alert.problem for entry in notifications if entry.was_muted]
    names = list_names(sorted({problem.shown_job or problem.kind for problem in muted}))
    return printable(f"{describe_muted(len(muted))} ({names}): leader jobs; leader history")


def _format_counts(notifications: Sequence[Notification]) -> str:
    new = sum(entry.reports_problem for entry in notifications)
    resolved = sum(entry.is_final and entry.alert.resolution is not None for entry in notifications)
    return f"shortened; in total {new} reported and {resolved} resolved: leader health; leader jobs"


def truncate(text: str, max_bytes: int) -> str:
    """Cut a text to a number of bytes in UTF-8."""
    return text.encode()[:max_bytes].decode(errors="ignore")  # the last character may be incomplete


def describe_muted(count: int) -> str:
    """Count the alerts that began and ended under a mute."""
    return f"{format_count(count, 'alert')} ended while muted"


def outage_of(notifications: Sequence[Notification]) -> Outage | None:
    """Return the outage that caused any of the notifications, or None."""
    return next((entry.outage for entry in notifications if entry.outage), None)


def format_outage_duration(outage: Outage) -> str:
    """Format how long an outage lasted, as in "14s to 35s"."""
    durations_ms = outage.until_ms - outage.latest_ms, outage.until_ms - outage.earliest_ms
    durations = [format_duration(round(duration_ms, -3)) for duration_ms in durations_ms]
    is_vague = outage.latest_ms - outage.earliest_ms > MAX_OUTAGE_RANGE_MS
    return f"at least {durations[0]}" if is_vague else " to ".join(dict.fromkeys(durations))


def _describe_outage(outage: Outage) -> str:
    return f"outage of {format_outage_duration(outage)} until {clock.utc_iso(outage.until_ms)}"


def _list_forecasts(notifications: Sequence[Notification]) -> list[str]:
    """List an outage's jobs that have no alert yet, as in "will start late: backup, sync"."""
    outage = outage_of(notifications)
    if outage is None:
        return []
    described = {entry.alert.problem.shown_job for entry in notifications}  # these have lines of their own
    labels = FORECAST_LABELS.values()
    groups = {label: [job for job in outage.jobs.get(label, ()) if job not in described] for label in labels}
    return [f"{label}: {list_names(jobs)}" for label, jobs in groups.items() if jobs]


def _format_outcome(notification: Notification) -> str:
    """Say what has happened, and how it has ended.

    There are four forms:

    - "pay failed on a with exit code 3 at TIME"
    - "resolved: cron runs again on a; was: cron is not running on a"
    - "pay failed on a with exit code 3 at TIME, and has succeeded since"
    - "pay has recovered"
    """
    problem, resolution = notification.alert.problem, notification.alert.resolution
    reporter = f"{problem.node} reports: " if problem.is_local else ""  # its text says only "this node"
    time = f" at {clock.utc_iso(problem.at_ms)}" if problem.at_ms else ""
    # After "it will be repeated", the time would seem to be that of the rerun. `format_line` adds that note.
    description = problem.fault if problem.kind == ProblemKind.INTERRUPTED else problem.message
    outcome = reporter + description + time
    # A run's result is certain at once. Any other problem may return, so only its final notification, a
    # minute or more after its end, reports that end.
    if resolution is None or not (notification.is_final or notification.alert.is_about_run):
        return outcome
    ending = notification.ending
    if problem.job:
        return f"{outcome}, and {ending}" if notification.reports_problem else f"{problem.shown_job} {ending}"
    label = "resolved" if resolution is AlertResolution.RECOVERED else "no longer monitored"
    # A receiver that has had the alarm knows the cause.
    fault = FaultText(problem.fault, problem.cause if notification.reports_problem else "")
    return f"{label}: {ending}; was: {reporter}{fault}{time}"


def format_line(notification: Notification) -> str:
    """Format an alert as "OUTCOME (NOTES): COMMAND". A recovery alone has no detail and no command."""
    problem, is_alarm = notification.alert.problem, notification.reports_problem
    outage = _describe_outage(notification.outage) if notification.outage else ""
    rerun = problem.note if problem.kind == ProblemKind.INTERRUPTED else ""
    notes = "; ".join(filter(None, (problem.location, outage, rerun, problem.detail if is_alarm else "")))
    command = f": {problem.command}" if is_alarm and _needs_command(problem) else ""
    return printable(_format_outcome(notification) + (f" ({notes})" if notes else "") + command)


def _needs_command(problem: Problem) -> bool:
    # `leader status` would only repeat the advice, and look like a part of a command in it.
    is_advice_the_remedy = problem.advice and not (problem.job or problem.own_remedy)
    return bool(problem.command) and not (problem.command == STATUS and is_advice_the_remedy)
