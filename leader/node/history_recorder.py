"""The observer that turns election activity into history entries."""

from collections.abc import Callable, Mapping

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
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
        self._started_at = clock.now_ns()
        self._blind_until: dict[str, Instant] = {}
        """When this node last began to observe each election, after its start or an outage."""
        self._update_timer = make_timer(self.update)
        history.record_left_elections(electors, self._started_at)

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
            if holder is None or holder.node == elector.settings.node:
                if elector.is_resuming:
                    continue
                # The record of this node's own lease outlives a killed agent, so only the elector knows.
                holder = elector.tenure.holder if elector.tenure and elector.leads(now) else None
            if observation and self._history.record_holder(election, holder, now, observation) and holder:
                self._event_bus.publish(
                    "leader-changed",
                    f"{holder.node} leads",
                    election=election,
                    term=holder.term,
                    holder=holder.node,
                )
        processed = self._processed_entries
        self._processed_entries = {node: entry for node, (_, entry) in self._registry.nodes().items()}
        for node, entry in self._processed_entries.items():
            if processed.get(node) is not entry:
                for end in entry.ended:
                    self._history.record_reported_end(node, end, now)

    def _observe(
        self, elector: Elector, holder: LeaseHolder | None, now: Instant
    ) -> LeaseRenewalObservation | None:
        """Return the leader's last lease renewal, and whether this node may have missed a change of leader.

        Return None during the first lease period in which too few Redis servers reply to tell who leads.
        """
        election, state = elector.settings.election, elector.election_state
        saw_at = self._majority_seen_at.get(election)
        is_blind = saw_at is None or now - saw_at > elector.lease_ns
        if holder is not None or (sees_majority(elector, now) and not state.may_have_unseen_holder(now)):
            self._majority_seen_at[election] = now
        elif now - (self._started_at if saw_at is None else saw_at) <= elector.lease_ns:
            return None
        if is_blind:
            self._blind_until[election] = now
        if elector.leads(now):
            return LeaseRenewalObservation(now, is_blind)
        renewed = last_renewal(elector, holder) if holder else None
        # A record looks freshly renewed when it is first read, even if its leader died an hour ago.
        # Only a change after all servers have had time to reply is a renewal.
        if renewed is not None and renewed <= self._blind_until[election] + elector.call_timeout_ns:
            renewed = None
        return LeaseRenewalObservation(renewed, is_blind)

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
                now, lease_ms = clock.now_ns(), self._electors[election].lease_ns // MILLISECOND_NS
                if not self._history.record_start(election, term, node, now):
                    self._history.record_resumption(election, term, now, lease_ms)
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
