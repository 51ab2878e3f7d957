"""The messages that `[jobs] on_trouble` commands get."""

from collections.abc import Sequence
from typing import NamedTuple

from leader.alerts.notification_policy import AlertResolution, Notification
from leader.alerts.problems import EVENT_KINDS, FAILURE_KINDS, ProblemKind, list_names
from leader.base import clock
from leader.base.sanitize import printable

MAX_TEXT_BYTES = 100_000
"""The kernel starts no command with a variable of more than 128 KiB. Source: MAX_ARG_STRLEN, execve(2)."""
MAX_SUMMARY_CHARS = 1000
MAX_SHORT_SUMMARY_BYTES, MAX_SHORT_TEXT_BYTES = 250, 1000
"""The limits of a short message. Some chat and pager services accept little more."""
NODE_VIEW_KINDS = (ProblemKind.NO_MAJORITY, ProblemKind.STORAGE)
"""The problem kinds whose messages refer to "this node"."""
JOB_RESOLUTIONS = {
    AlertResolution.RECOVERED: "has recovered",
    AlertResolution.CLEARED: "was cleared by an operator",
    AlertResolution.REMOVED: "is no longer scheduled",
}


class AlertMessage(NamedTuple):
    """The input of one call of an alert command, and the notifications that it delivers."""

    summary: str
    text: str
    notifications: Sequence[Notification] = ()
    outage_jobs: Sequence[str] = ()
    """The failing jobs whose own alerts must wait for a majority. A message about its loss names them."""

    @property
    def jobs(self) -> list[str]:
        """The sorted names of the affected jobs."""
        problems = [entry.alert.problem for entry in self.notifications]
        jobs = {problem.job for problem in problems if problem.job}
        if any(problem.kind == ProblemKind.NO_MAJORITY for problem in problems):
            jobs.update(self.outage_jobs)
        return sorted(jobs)

    def environment(self) -> dict[str, str]:
        """Return the message as environment variables."""
        jobs = " ".join(self.jobs)
        if len(jobs.encode()) > MAX_TEXT_BYTES:
            jobs = _truncate(jobs, MAX_TEXT_BYTES).rpartition(" ")[0]
        return {"LEADER_SUMMARY": self.summary, "LEADER_TEXT": self.text, "LEADER_JOBS": jobs}


def build_message(notifications: Sequence[Notification]) -> AlertMessage:
    """Build the message that describes each notification."""
    return AlertMessage(format_summary(notifications), format_text(notifications), notifications)


def build_short_message(notifications: Sequence[Notification]) -> AlertMessage:
    """Build a message for a receiver with a size limit: the first lines, then counts and a command."""
    summary, text = format_summary(notifications), format_text(notifications)
    if len(text.encode()) > MAX_SHORT_TEXT_BYTES:
        footer = _format_counts(notifications)
        start = _truncate(text, MAX_SHORT_TEXT_BYTES - len(footer) - len("\n"))
        whole_lines = start.rpartition("\n")[0]
        text = f"{whole_lines or start}\n{footer}"
    return AlertMessage(_truncate(summary, MAX_SHORT_SUMMARY_BYTES), text, notifications)


def _format_counts(notifications: Sequence[Notification]) -> str:
    new = sum(entry.reports_problem for entry in notifications)
    resolved = sum(entry.is_final and entry.alert.resolution is not None for entry in notifications)
    has_events = any(entry.alert.problem.kind in EVENT_KINDS for entry in notifications)
    commands = "leader health; leader jobs" + ("; leader history" if has_events else "")
    return f"shortened; in total {new} reported and {resolved} resolved: {commands}"


def _truncate(text: str, max_bytes: int) -> str:
    return text.encode()[:max_bytes].decode(errors="ignore")  # the last character may be incomplete


def format_summary(notifications: Sequence[Notification]) -> str:
    """Summarize the notifications in one line for a chat or pager."""
    if len(notifications) == 1:
        return format_line(notifications[0], with_detail=False)[:MAX_SUMMARY_CHARS]
    parts, groups = [], dict[str, list[str]]()
    for entry in notifications:
        if entry.alert.problem.kind not in FAILURE_KINDS:
            parts.append(_format_outcome(entry))
            continue
        label = f"{'failed and ' if entry.reports_problem else ''}{entry.alert.resolution}"
        groups.setdefault(label if entry.is_final else "failing", []).append(entry.alert.problem.job)
    jobs = [f"jobs {label}: {list_names(names)}" for label, names in groups.items()]
    ordered = [*jobs, *parts] if "failing" in groups else [*parts, *jobs]
    commands = (entry.alert.problem.command for entry in notifications if entry.reports_problem)
    advice = next((f" (start with: {command})" for command in commands if command), "")
    return printable("; ".join(ordered), MAX_SUMMARY_CHARS) + printable(advice, MAX_SUMMARY_CHARS)


def _format_outcome(notification: Notification) -> str:
    problem, resolution = notification.alert.problem, notification.alert.resolution
    reporter = f"{problem.node} reports: " if problem.kind in NODE_VIEW_KINDS else ""
    outcome = reporter + problem.message + (f" at {clock.utc_iso(problem.at_ms)}" if problem.at_ms else "")
    if resolution is None or not notification.is_final:
        return outcome
    if not problem.job:
        return (
            f"{'resolved' if resolution is AlertResolution.RECOVERED else 'no longer monitored'}: {outcome}"
        )
    has_ended = problem.kind == ProblemKind.STUCK and resolution is AlertResolution.RECOVERED
    ending = "is no longer stuck" if has_ended else JOB_RESOLUTIONS[resolution]
    return f"{outcome}, and {ending}" if notification.reports_problem else f"{problem.job} {ending}"


def format_line(notification: Notification, *, with_detail: bool = True) -> str:
    """Format an alert as one line, with the problem's location and a command for investigating it."""
    problem, is_new = notification.alert.problem, notification.reports_problem
    notes = "; ".join(filter(None, (problem.location, problem.detail if with_detail and is_new else "")))
    command = f": {problem.command}" if problem.command and is_new else ""
    return printable(_format_outcome(notification) + (f" ({notes})" if notes else "") + command)


def format_text(notifications: Sequence[Notification]) -> str:
    """Return one line per notification, truncated to fit in an environment variable."""
    body = "\n".join(map(format_line, notifications)).encode()
    if len(body) > MAX_TEXT_BYTES:
        body = body[:MAX_TEXT_BYTES].rpartition(b"\n")[0] + b"\nand more: leader jobs"
    return body.decode()
