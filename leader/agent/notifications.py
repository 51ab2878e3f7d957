"""Formatting and delivery of `[jobs] on_trouble` notifications.

Only the leader sends them, so the cluster alerts once. `leader/protocol/notification_policy.py` decides
which are due.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence

from leader import clock
from leader.agent.hooks import run_hook
from leader.protocol import notification_policy
from leader.protocol.notification_policy import JobNotification, NotificationThrottle
from leader.protocol.runs import CachedRun, JobKey, RunState

NOTIFICATION_TIMEOUT_S = 30
MAX_TEXT_LENGTH = 100_000
"""The kernel starts no command with a variable of more than 128 KiB. Source: MAX_ARG_STRLEN, execve(2)."""
CHECKS_PER_MINUTE = 4
"""How many times per minute to check for due notifications."""
MAX_NAMED_JOBS = 3
"""How many jobs a summary names."""
OUTCOME_PHRASES = {
    RunState.FAILED: "failed",
    RunState.STOPPED: "was stopped",
    RunState.INTERRUPTED: "was interrupted",
    RunState.MISSED: "was missed",
    RunState.DONE: "has recovered",
}


class NotificationSender:
    """Send notifications about failing and recovered jobs to each `on_trouble` command."""

    def __init__(
        self,
        commands: Sequence[str],
        environment: Mapping[str, str],
        led_jobs: Callable[[], Iterable[tuple[JobKey, Sequence[CachedRun]]]],
    ) -> None:
        """Set up the receivers. `led_jobs` returns the recent runs of the jobs that this node leads."""
        self._throttles = [
            (command, NotificationThrottle(notification_policy.MINUTE_NS)) for command in commands
        ]
        self._environment = environment
        self._led_jobs = led_jobs

    @property
    def problem(self) -> str:
        """A warning if notifications cannot be delivered, or an empty string."""
        is_failing = any(throttle.failures for _, throttle in self._throttles)
        return "alerts about failing jobs cannot be delivered: see the agent's log" if is_failing else ""

    async def run(self) -> None:
        """Send due notifications until cancelled."""
        while self._throttles:
            await asyncio.sleep(notification_policy.MINUTE_NS / CHECKS_PER_MINUTE / 1e9)
            for command, throttle in self._throttles:
                notifications = throttle.due(self._led_jobs(), clock.now_ns())
                if notifications:
                    variables = {
                        "LEADER_SUMMARY": format_summary(notifications),
                        "LEADER_TEXT": format_text(notifications),
                    }
                    delivered = await run_hook(
                        command,
                        NOTIFICATION_TIMEOUT_S,
                        {**self._environment, **variables},
                        {"jobs": len(notifications)},
                        timeout_name=f"{NOTIFICATION_TIMEOUT_S}s",
                        contained=True,
                    )
                    throttle.record_delivery(notifications, clock.now_ns(), delivered=delivered)


def format_summary(notifications: Sequence[JobNotification]) -> str:
    """Summarize the notifications in one line for a chat or pager."""
    if len(notifications) == 1:
        return format_outcome(notifications[0])
    failing = [
        notification.run.job for notification in notifications if notification.run.state is not RunState.DONE
    ]
    recovered = [
        notification.run.job for notification in notifications if notification.run.state is RunState.DONE
    ]
    groups = (("jobs failing", failing), ("jobs recovered", recovered))
    return "; ".join(f"{label}: {_format_names(names)}" for label, names in groups if names)


def _format_names(names: Sequence[str]) -> str:
    more = len(names) - MAX_NAMED_JOBS
    return ", ".join(names[:MAX_NAMED_JOBS]) + (f" and {more} more" if more > 0 else "")


def format_outcome(notification: JobNotification) -> str:
    """Describe a run's outcome with its node, exit code and time."""
    run = notification.run
    location = "" if run.state is RunState.MISSED else f" on {run.node}"
    code = f" with exit code {run.code}" if run.code else ""
    recovery = ", and has recovered" if notification.is_recovered and run.state is not RunState.DONE else ""
    outcome = OUTCOME_PHRASES[run.state]
    return f"{run.job} {outcome}{location}{code}, called at {clock.utc_iso(run.tick_ms)}{recovery}"


def format_line(notification: JobNotification) -> str:
    """Describe a run's outcome, the job's recent failure count and the command that shows details."""
    frequency = (
        f" ({notification.failures} of its last {notification.runs} runs did not succeed)"
        if notification.runs > 1
        else ""
    )
    separator = "-- " if notification.run.job.startswith("-") else ""
    return f"{format_outcome(notification)}{frequency}: leader jobs {separator}{notification.run.job}"


def format_text(notifications: Sequence[JobNotification]) -> str:
    """Return one line per job, truncated to fit in an environment variable."""
    body = "\n".join(map(format_line, notifications))
    if len(body) <= MAX_TEXT_LENGTH:
        return body
    return body[:MAX_TEXT_LENGTH].rpartition("\n")[0] + "\nand more: leader jobs"
