"""One node's attempts to deliver notifications to one receiver: which messages to try, and when."""

from collections.abc import Sequence

from leader.alerts.messages import MAX_SHORT_TEXT_BYTES, AlertMessage, build_message
from leader.alerts.notification_policy import Notification, may_retry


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
        """The due notifications that have been in a failed message."""
        self._was_first_sender = False
        """Whether the last failure was this node's own turn, rather than a takeover from another node."""

    def plan(self, due: Sequence[Notification], now_ms: int) -> list[AlertMessage]:
        """Return the messages to try now: the full one, and a fallback that follows its failure at once.

        Say that a chat service has refused the alert about `pay` for its size or content, and `mail` now
        fails too. The full message has both. The fallback is short and has only `mail`, so that one refused
        alert does not block all later ones.
        """
        self._refused.intersection_update(map(_identity, due))
        if not due:
            self._failures = 0
            # The error stays displayed until the command works. But a node that only took over from another
            # may never send again, so its error would stay forever.
            if not self._was_first_sender:
                self.error = ""
            return []
        new = [notification for notification in due if _identity(notification) not in self._refused]
        # The backoff applies only to retries, or an old failure could delay a new alert by an hour.
        if not new and not may_retry(self._failures, self._failed_ms, now_ms):
            return []
        full, fallback = build_message(due), build_message(new or due, MAX_SHORT_TEXT_BYTES)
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


def _identity(notification: Notification) -> object:
    return notification.alert.problem.key, notification.alert.episode, notification.is_final
