"""The messages that `[jobs] on_trouble` commands get, and their text. `summary.py` has their first line."""

from collections.abc import Container, Sequence
from itertools import chain
from typing import NamedTuple

from leader.alerts.notification_policy import Notification
from leader.base import clock
from leader.base.durations import format_duration
from leader.base.plurals import format_count, list_names
from leader.base.sanitize import printable
from leader.model.faults import FaultText
from leader.problems.kinds import STATUS, ProblemKind
from leader.problems.model import AlertResolution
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
        jobs = " ".join(self.jobs)
        if len(jobs.encode()) > MAX_TEXT_BYTES:
            jobs = truncate(jobs, MAX_TEXT_BYTES).rpartition(" ")[0]
        return {"LEADER_SUMMARY": self.summary, "LEADER_TEXT": self.text, "LEADER_JOBS": jobs}


def build_message(notifications: Sequence[Notification]) -> AlertMessage:
    """Build the message that describes each notification."""
    return AlertMessage(format_text(notifications), notifications)


def build_short_message(notifications: Sequence[Notification]) -> AlertMessage:
    """Build a message for a receiver with a size limit: the first lines, then counts and a command."""
    text = format_text(notifications)
    if len(text.encode()) > MAX_SHORT_TEXT_BYTES:
        footer = _format_counts(notifications)
        start = truncate(text, MAX_SHORT_TEXT_BYTES - len(footer) - len("\n"))
        whole_lines = start.rpartition("\n")[0]
        text = f"{whole_lines or start}\n{footer}"
    return AlertMessage(text, notifications)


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


def _list_forecasts(outage: Outage, omitted: Container[str]) -> list[str]:
    """Return a line for each forecast that has jobs, such as "will start late: backup, sync"."""
    labels = FORECAST_LABELS.values()
    groups = {label: [job for job in outage.jobs.get(label, ()) if job not in omitted] for label in labels}
    return [f"{label}: {list_names(jobs)}" for label, jobs in groups.items() if jobs]


def _format_outcome(notification: Notification) -> str:
    problem, resolution = notification.alert.problem, notification.alert.resolution
    reporter = f"{problem.node} reports: " if problem.is_local else ""
    time = f" at {clock.utc_iso(problem.at_ms)}" if problem.at_ms else ""
    # After "it will be repeated", the time would seem to be that of the rerun. `format_line` adds that note.
    outcome = (
        reporter + (problem.fault if problem.kind == ProblemKind.INTERRUPTED else problem.message) + time
    )
    if resolution is None or not (notification.is_final or notification.alert.is_about_run):
        return outcome
    if not problem.job:
        label = "resolved" if resolution is AlertResolution.RECOVERED else "no longer monitored"
        fault = FaultText(problem.fault, problem.cause if notification.reports_problem else "")
        return f"{label}: {notification.ending}; was: {reporter}{fault}{time}"
    ending = notification.ending
    return f"{outcome}, and {ending}" if notification.reports_problem else f"{problem.shown_job} {ending}"


def format_line(notification: Notification) -> str:
    """Format an alert as one line, with the problem's location and a command for investigating it."""
    problem, is_new = notification.alert.problem, notification.reports_problem
    outage = _describe_outage(notification.outage) if notification.outage else ""
    rerun = problem.note if problem.kind == ProblemKind.INTERRUPTED else ""
    notes = "; ".join(filter(None, (problem.location, outage, rerun, problem.detail if is_new else "")))
    # `leader status` would only repeat the advice, and look like a part of a command in it.
    has_command = problem.command and not (problem.command == STATUS and problem.advice == problem.remedy)
    command = f": {problem.command}" if has_command and is_new else ""
    return printable(_format_outcome(notification) + (f" ({notes})" if notes else "") + command)


def format_text(notifications: Sequence[Notification]) -> str:
    """Return one line per notification, truncated to fit in an environment variable."""
    body, outage = bytearray(), outage_of(notifications)
    # A run that may still start late has no alert yet, and so no line of its own.
    described = {entry.alert.problem.shown_job for entry in notifications}
    forecasts = _list_forecasts(outage, described) if outage else []
    for line in chain(map(format_line, notifications), forecasts):
        body += (b"\n" if body else b"") + line.encode()
        if len(body) > MAX_TEXT_BYTES:
            return body[:MAX_TEXT_BYTES].rpartition(b"\n")[0].decode() + "\nand more: leader jobs"
    return body.decode()
