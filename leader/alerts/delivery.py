"""One node's attempts to deliver notifications to one receiver: which messages to try, and when."""

from collections.abc import Callable, Sequence

from leader.alerts.messages import (
    MAX_SHORT_TEXT_BYTES,
    MAX_TEXT_BYTES,
    AlertMessage,
    build_message,
    build_short_message,
    describe_muted,
)
from leader.alerts.notification_policy import Notification, may_retry
from leader.base.plurals import list_names
from leader.base.sanitize import printable


class DeliveryAttempts:
    """The retry state of one alert command. Times are Unix milliseconds.

    The caller tries the messages of `plan` in order until one is accepted, and records the result.
    """

    def __init__(self) -> None:
        self.error = ""
        """The command's last error, for as long as it must be displayed."""
        self._failures = 0
        self._failed_ms = 0
        self._refused: set[object] = set()
        self._was_first_sender = False

    def plan(self, due: Sequence[Notification], now_ms: int) -> list[AlertMessage]:
        """Return the messages to try now: the full one, and a fallback that follows its failure at once."""
        self._refused.intersection_update(map(_identity, due))
        if not due:
            self._failures = 0
            # A node that only took over may never send again, so its warning would never end.
            if not self._was_first_sender:
                self.error = ""
            return []
        new = [notification for notification in due if _identity(notification) not in self._refused]
        # The backoff applies only to retries, or an old failure could delay a new alert by an hour.
        if not new and not may_retry(self._failures, self._failed_ms, now_ms):
            return []
        # The fallback leaves out earlier notifications, because the receiver may refuse their content.
        full = _build_with_count(build_message, due, MAX_TEXT_BYTES)
        fallback = _build_with_count(build_short_message, new or due, MAX_SHORT_TEXT_BYTES)
        # A new alert gets two tries even with the same text. A retry does so only with a shorter one.
        return [full, fallback] if new or fallback != full else [full]

    def record_success(self, message: AlertMessage) -> None:
        """Note that the receiver accepted a message, which may be a test alert."""
        self._refused.difference_update(map(_identity, message.notifications))
        self._failures = 0
        # A receiver that accepts one message may still refuse the others.
        if self._refused:
            self._was_first_sender = False  # the command works, so the warning ends with these notifications
        else:
            self.error = ""

    def record_failure(
        self, due: Sequence[Notification], error: str, now_ms: int, *, is_first_sender: bool
    ) -> None:
        """Note that all planned messages failed. `is_first_sender` is false if this node only took over."""
        self._refused.update(map(_identity, due))
        self._failures, self._failed_ms = self._failures + 1, now_ms
        self.error, self._was_first_sender = error, is_first_sender


def _build_with_count(
    build: Callable[[Sequence[Notification]], AlertMessage], due: Sequence[Notification], max_bytes: int
) -> AlertMessage:
    """Build a message whose last line counts the alerts that ended under a mute."""
    counted = [entry.alert.problem for entry in due if entry.was_muted]
    if not counted:
        return build(due)
    names = list_names(sorted({problem.shown_job or problem.kind for problem in counted}))
    line = printable(f"{describe_muted(len(counted))} ({names}): leader jobs; leader history")
    described = [entry for entry in due if not entry.was_muted]
    if not described:
        return AlertMessage(line, due)
    message = build(described)
    text = f"{message.text}\n{line}"
    # Without room for the line, those alerts stay due, and get the next message.
    return message._replace(text=text, notifications=due) if len(text.encode()) <= max_bytes else message


def _identity(notification: Notification) -> object:
    return notification.alert.problem.key, notification.alert.episode, notification.is_final
