"""The nodes that are silent, or have just returned from a restart, a crash or a lost connection.

A returned node registers at once, but needs some seconds to find out which of its runs have ended meanwhile.
Until it has reported them, a run that is stored as running is no reason to skip the next one.
"""

from collections.abc import Collection, Mapping

from leader.base.durations import MINUTE_NS
from leader.election.rules.events import Instant

MAX_TRACKED_SILENCE_NS = 60 * MINUTE_NS


class NodeReturnTracker:
    """Derive the last absence of each live node from periodic samples of the live nodes."""

    def __init__(self, now: Instant, report_timeout_ns: int) -> None:
        """`report_timeout_ns` is the time within which a returned node has reported its interrupted runs."""
        self._report_timeout_ns = report_timeout_ns
        self._sampled_at = now
        self._absent_at: dict[str, Instant] = {}
        self._alive_at: dict[str, Instant] = {}
        self._observing_since = now
        """Since when this agent has sampled without a break, and with a majority."""

    def sample(self, alive: Collection[str], now: Instant, *, has_majority: bool) -> Mapping[str, Instant]:
        """Record the live nodes. Return those that have just returned, with the time of their absence."""
        # While this agent was cut off or frozen, all others looked silent.
        if not has_majority or now - self._sampled_at > self._report_timeout_ns:
            self._observing_since = now
        # Forget the nodes that have been silent for long, or the names of replaced machines would pile up.
        self._alive_at = {
            node: at for node, at in self._alive_at.items() if now - at < MAX_TRACKED_SILENCE_NS
        }
        self._alive_at.update(dict.fromkeys(alive, now))
        if has_majority:
            # A node that the previous sample lacked was absent at that time. The others keep their times.
            self._absent_at = {node: self._absent_at.get(node, self._sampled_at) for node in alive}
        else:
            # No report can be stored, so even a live node counts as absent.
            self._absent_at = dict.fromkeys(alive, now)
        self._sampled_at = now
        return {node: at for node, at in self._absent_at.items() if now - at < self._report_timeout_ns}

    def silent_for_ns(self, node: str) -> int:
        """Return for how long all samples have shown a majority, but not this node; at most an hour."""
        since = max(self._observing_since, self._alive_at.get(node, self._observing_since))
        return min(self._sampled_at - since, MAX_TRACKED_SILENCE_NS)
