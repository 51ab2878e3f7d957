"""The observer that turns election activity into history entries."""

from collections.abc import Callable, Mapping

from leader.base import clock
from leader.base.event_bus import AgentEvent, AgentEventBus
from leader.base.scheduling import CoalescingTimer
from leader.election.leadership_status import last_renewal, sees_majority
from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseState
from leader.election.rules.elector import Elector
from leader.election.rules.events import Instant
from leader.membership.entry import NodeRegistryEntry, PublishedLeadershipEndCause
from leader.membership.registry import NodeRegistry
from leader.node.history import LeadershipHistory, LeaseRenewalObservation

UPDATE_DELAY_S = 0.05
"""The delay between a Pub/Sub notification and the history update."""


class LeadershipHistoryRecorder:
    """Update the leadership history from agent events, lease records and the node registry."""

    def __init__(
        self,
        history: LeadershipHistory,
        electors: Mapping[str, Elector],
        registry: NodeRegistry,
        event_bus: AgentEventBus,
        make_timer: Callable[[Callable[[], None]], CoalescingTimer],
    ) -> None:
        self._history = history
        self._electors = electors
        self._registry = registry
        self._event_bus = event_bus
        self._last_published: dict[str, tuple[LeaseState, int]] = {}
        self._processed_entries: dict[str, NodeRegistryEntry] = {}
        self._majority_seen_at: dict[str, Instant] = {}
        """When a majority was last reachable, by election."""
        self._update_timer = make_timer(self.update)

    def on_record(self, election: str, record: LeaseRecord) -> None:
        """Schedule a history update when Redis publishes a lease change other than a renewal."""
        term = record.holder.term if record.holder else record.term
        observation = record.state, term
        if self._last_published.get(election) == observation:
            return
        self._last_published[election] = observation
        if record.state is LeaseState.RELEASED:
            self._on_release(election, term)
        self._update_timer.schedule(UPDATE_DELAY_S)

    def update(self) -> None:
        """Record each election's current leader, and other nodes' reports of why they stopped leading."""
        self._update_timer.cancel()
        now = clock.now_ns()
        for election, elector in self._electors.items():
            holder = elector.election_state.current_holder(now)
            observation = self._observe(elector, holder, now)
            if observation and self._history.record_holder(election, holder, now, observation) and holder:
                self._event_bus.publish(
                    "leader-changed",
                    f"{holder.node} leads",
                    election=election,
                    term=holder.term,
                    holder=holder.node,
                )
        for node, (_, entry) in self._registry.nodes().items():
            if self._processed_entries.get(node) is not entry:
                self._processed_entries[node] = entry
                for end in entry.ended:
                    self._history.record_reported_end(node, end, now)

    def _observe(
        self, elector: Elector, holder: LeaseHolder | None, now: Instant
    ) -> LeaseRenewalObservation | None:
        """Return the leader's last lease renewal, and whether this node may have missed a change of leader.

        Return None until a majority of the Redis servers has replied for the first time. Also return None
        during the first lease period after losing contact with that majority.
        """
        election = elector.settings.election
        saw_at = self._majority_seen_at.get(election)
        is_blind = saw_at is None or now - saw_at > elector.lease_ns
        if holder is not None or sees_majority(elector, now):
            self._majority_seen_at[election] = now
        elif saw_at is None or not is_blind:
            return None
        return LeaseRenewalObservation(last_renewal(elector, holder) if holder else None, is_blind)

    def _on_release(self, election: str, term: int) -> None:
        """Record that a leader released its lease.

        If the history has no entry for that leader's term, try to add one first. The leader can still be
        identified from the Redis servers that have not yet reported the release.
        """
        if not self._history.contains(election, term):
            self.update()
        self._history.record_release(election, term)

    def on_event(self, change: AgentEvent) -> None:
        """Record this node's own gains and losses of leadership."""
        match change:
            case {"event": "gained", "election": str(election), "term": int(term), "node": str(node)}:
                self._history.record_start(election, term, node, clock.now_ns())
            case {
                "event": "lost",
                "election": str(election),
                "term": int(term),
                "cause": str(cause),
                "reason": str(reason),
            }:
                self._history.record_end(
                    PublishedLeadershipEndCause(election, term, cause, reason), clock.now_ns()
                )
