"""Formatting and delivery of `[jobs] on_trouble` notifications."""

import hashlib
from collections.abc import Mapping, Sequence

from leader.alerts.notification_policy import AlertResolution, Notification, may_retry
from leader.alerts.problems import FAILURE_KINDS, ProblemKind, list_names
from leader.base import clock, subprocesses
from leader.base.logs import log
from leader.base.sanitize import printable

NOTIFICATION_TIMEOUT_S = 30
MAX_TEXT_BYTES = 100_000
"""The kernel starts no command with a variable of more than 128 KiB. Source: MAX_ARG_STRLEN, execve(2)."""
MAX_SUMMARY_CHARS = 1000
NODE_VIEW_KINDS = (ProblemKind.NO_MAJORITY, ProblemKind.STORAGE)
"""The problem kinds whose messages refer to "this node"."""
JOB_RESOLUTIONS = {
    AlertResolution.RECOVERED: "has recovered",
    AlertResolution.CLEARED: "was cleared by an operator",
    AlertResolution.REMOVED: "is no longer scheduled",
}


class AlertCommandRunner:
    """Run one `[jobs] on_trouble` alert command, and back off after failed deliveries."""

    def __init__(self, command: str, environment: Mapping[str, str]) -> None:
        self.name = hashlib.blake2b(command.encode(), digest_size=3).hexdigest()
        """The receiver's name in shared records; too short to confirm a guess of a token in the command."""
        self.failures = 0
        self.is_busy = False
        self._failed_ms = 0
        self._command = command
        self._environment = environment

    @property
    def is_ready(self) -> bool:
        """Whether an alert can be sent now: the command is neither running nor waiting for a retry."""
        return not self.is_busy and may_retry(self.failures, self._failed_ms, clock.wall_ms())

    async def send(self, summary: str, text: str, jobs: int = 0) -> str:
        """Run the alert command once; return an error message, or "" on success.

        `summary` and `text` are passed as environment variables. A failure is logged along with `jobs`, the
        number of jobs that the alert covers.
        """
        environment = {**self._environment, "LEADER_SUMMARY": summary, "LEADER_TEXT": text}
        try:
            result = await subprocesses.run(
                ("/bin/sh", "-c", self._command), NOTIFICATION_TIMEOUT_S, environment, contained=True
            )
        except OSError as cause:
            error, write = f"cannot be started ({cause.strerror})", log.error
        else:
            if result.code == 0:
                self.failures = 0
                return ""
            if result.code is None:
                error, write = f"was killed: it ran longer than {NOTIFICATION_TIMEOUT_S}s", log.error
            else:
                error, write = ": ".join(filter(None, (result.outcome, result.last_line))), log.warning
        write("the hook %s %s", self._command, error, extra={"fields": {"jobs": jobs}})
        return error

    async def deliver(self, notifications: Sequence[Notification]) -> bool:
        """Send the notifications as one message, and return whether that succeeded.

        A failure delays the next attempt.
        """
        jobs = sum(bool(entry.alert.problem.job) for entry in notifications)
        error = await self.send(format_summary(notifications), format_text(notifications), jobs)
        if error:
            self.failures, self._failed_ms = self.failures + 1, clock.wall_ms()
        return not error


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
