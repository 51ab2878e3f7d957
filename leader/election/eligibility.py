"""The conditions that keep this node out of elections: shutdown, pause, a move, bad health or no watchdog."""

from collections.abc import Callable, Mapping

from leader.base.sentence import Sentence
from leader.election.rules.events import EligibilityChanged, LeadershipEndCause

CAUSE_PRIORITY = (
    LeadershipEndCause.RELEASED,
    LeadershipEndCause.PAUSED,
    LeadershipEndCause.MOVED,
    LeadershipEndCause.UNFIT,
    LeadershipEndCause.UNGUARDED,
)
"""If several causes apply, the longest-lasting one is reported."""

REASON_PREFIXES = {
    LeadershipEndCause.RELEASED: "",
    LeadershipEndCause.PAUSED: "paused ",
    LeadershipEndCause.MOVED: "",
    LeadershipEndCause.UNFIT: "unhealthy: ",
    LeadershipEndCause.UNGUARDED: "unhealthy: ",
}
"""The prefix of each cause's reason when it is shown without context."""


class EligibilityTracker:
    """Track the reasons that keep this node out of elections, such as a pause or bad health."""

    def __init__(self, feed: Callable[[EligibilityChanged], None]) -> None:
        """Set up the tracker, with this node initially eligible to lead.

        `feed` is the callback that sends each change of eligibility to all election state machines.
        """
        self._feed = feed
        self._reasons: dict[LeadershipEndCause, str] = {}
        self._unchecked: set[LeadershipEndCause] = set()

    @property
    def reasons(self) -> Mapping[LeadershipEndCause, str]:
        """The causes that currently keep this node from leading, each with its message."""
        return self._reasons

    @property
    def unhealthy_cause(self) -> LeadershipEndCause | None:
        """The cause for which this node is unhealthy, or None."""
        causes = LeadershipEndCause.MOVED, LeadershipEndCause.UNFIT, LeadershipEndCause.UNGUARDED
        return next((cause for cause in causes if cause in self._reasons), None)

    @property
    def unhealthy_reason(self) -> str:
        """The reason why this node is unhealthy, or an empty string."""
        return self._reasons[self.unhealthy_cause] if self.unhealthy_cause else ""

    @property
    def awaits_first_check(self) -> bool:
        """Whether the `unhealthy_cause` has not been checked since the start, and so may not apply."""
        return self.unhealthy_cause in self._unchecked

    def forbid(self, cause: LeadershipEndCause, reason: str, *, is_checked: bool = True) -> None:
        """Withdraw this node from all elections, handing over its leaderships."""
        self._unchecked = self._unchecked - {cause} if is_checked else self._unchecked | {cause}
        if self._reasons.get(cause) != reason:
            self._reasons[cause] = reason
            self._publish()

    def allow(self, cause: LeadershipEndCause) -> None:
        """Remove one cause that keeps this node out of elections. The node rejoins once none is left."""
        if self._reasons.pop(cause, None) is not None:
            self._publish()

    def _publish(self) -> None:
        for cause in CAUSE_PRIORITY:
            if cause in self._reasons:
                reason = Sentence(REASON_PREFIXES[cause], self._reasons[cause])
                end_cause = LeadershipEndCause.UNFIT if cause is LeadershipEndCause.MOVED else cause
                self._feed(EligibilityChanged(allowed=False, reason=reason, cause=end_cause))
                return
        self._feed(EligibilityChanged(allowed=True, reason=""))
