"""The conditions that keep this node out of elections: shutdown, pause, bad health or no watchdog."""

from collections.abc import Callable, Mapping

from leader.protocol.events import Cause, ContentionChanged

ORDER = (Cause.RELEASED, Cause.PAUSED, Cause.UNFIT, Cause.UNGUARDED)
"""If several causes apply, the longest-lasting one is reported."""

BEFORE = {Cause.RELEASED: "", Cause.PAUSED: "paused ", Cause.UNFIT: "unfit: ", Cause.UNGUARDED: "unfit: "}
"""The prefix of each cause's reason when it is shown without context."""


class Contention:
    """Track the reasons that keep this node out of elections, such as a pause or bad health."""

    def __init__(self, feed: Callable[[ContentionChanged], None]) -> None:
        """Start as eligible. `feed` passes each change to all elections."""
        self._feed = feed
        self._reasons: dict[Cause, str] = {}

    @property
    def reasons(self) -> Mapping[Cause, str]:
        """The causes that currently keep this node from leading, each with its message."""
        return self._reasons

    @property
    def unfit(self) -> str:
        """The reason why this node is unhealthy, or an empty string."""
        return self._reasons.get(Cause.UNFIT, self._reasons.get(Cause.UNGUARDED, ""))

    def forbid(self, cause: Cause, reason: str) -> None:
        """Withdraw this node from all elections, handing over its leaderships."""
        if self._reasons.get(cause) != reason:
            self._reasons[cause] = reason
            self._tell()

    def allow(self, cause: Cause) -> None:
        """Lift the restriction that `forbid` set for this cause."""
        if self._reasons.pop(cause, None) is not None:
            self._tell()

    def _tell(self) -> None:
        for cause in ORDER:
            if cause in self._reasons:
                reason = BEFORE[cause] + self._reasons[cause]
                self._feed(ContentionChanged(allowed=False, reason=reason, cause=cause))
                return
        self._feed(ContentionChanged(allowed=True, reason=""))
