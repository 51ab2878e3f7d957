"""The observer that turns election activity into history entries."""

from collections.abc import Mapping

from leader import clock
from leader.agent.event_bus import Change, Changes
from leader.agent.history import Evidence, History
from leader.agent.membership import Registry
from leader.agent.scheduling import Soon
from leader.instances.node_entry import EndTold, Entry
from leader.protocol.calls import Holder, Record, State
from leader.protocol.elector import Elector
from leader.protocol.events import Instant

LOOKING_WAITS_S = 0.05
"""The delay between a Pub/Sub notification and the history update."""


class HistoryWriter:
    """Update the leadership history from agent events, lease records and the node registry."""

    def __init__(
        self, history: History, electors: Mapping[str, Elector], registry: Registry, changes: Changes
    ) -> None:
        self._history = history
        self._electors = electors
        self._registry = registry
        self._changes = changes
        self._noticed: dict[str, tuple[State, int]] = {}
        self._read: dict[str, Entry] = {}
        self._saw_at: dict[str, Instant] = {}
        """When a majority was last reachable, by election."""
        self._look_soon = Soon(self.look)
        changes.subscribe(self._hear)

    def notice(self, election: str, record: Record) -> None:
        """Schedule a history update for a published lease record, unless it is only a renewal."""
        term = record.holder.term if record.holder else record.term
        sight = record.state, term
        if self._noticed.get(election) == sight:
            return
        self._noticed[election] = sight
        if record.state is State.RELEASED:
            self._hear_of_release(election, term)
        self._look_soon.ask(LOOKING_WAITS_S)

    def look(self) -> None:
        """Record each election's current leader and the end reasons that other nodes published."""
        self._look_soon.cancel()
        now = clock.now_ns()
        for election, elector in self._electors.items():
            holder = elector.electorate.standing_holder(now)
            sight = self._sight(elector, holder, now)
            if sight and self._history.seen(election, holder, now, sight) and holder:
                self._changes.tell(
                    "leader-changed",
                    f"{holder.node} leads",
                    election=election,
                    term=holder.term,
                    holder=holder.node,
                )
        for node, (_, entry) in self._registry.nodes().items():
            if self._read.get(node) is not entry:
                self._read[node] = entry
                for end in entry.ended:
                    self._history.told(node, end, now)

    def _sight(self, elector: Elector, holder: Holder | None, now: Instant) -> Evidence | None:
        """Return the observation's quality; None before the first majority or during a short outage."""
        election = elector.identity.election
        saw_at = self._saw_at.get(election)
        is_blind = saw_at is None or now - saw_at > elector.lease_ns
        if holder is not None or _sees_majority(elector, now):
            self._saw_at[election] = now
        elif saw_at is None or not is_blind:
            return None
        return Evidence(_renewed(elector, holder) if holder else None, is_blind)

    def _hear_of_release(self, election: str, term: int) -> None:
        """Record a release, first recording its leadership while other servers may still show it."""
        if not self._history.knows(election, term):
            self.look()
        self._history.saw_release(election, term)

    def close(self) -> None:
        """Cancel the pending history update."""
        self._look_soon.cancel()

    def _hear(self, change: Change) -> None:
        """Record this node's own gains and losses of leadership."""
        match change:
            case {"event": "gained", "election": str(election), "term": int(term), "node": str(node)}:
                self._history.began(election, term, node, clock.now_ns())
            case {
                "event": "lost",
                "election": str(election),
                "term": int(term),
                "cause": str(cause),
                "reason": str(reason),
            }:
                self._history.ended(EndTold(election, term, cause, reason), clock.now_ns())


def _sees_majority(elector: Elector, now: Instant) -> bool:
    """Return whether a majority replied within half a lease; each server is polled three times a lease.

    An unreachable record has not necessarily expired: that takes a whole lease.
    """
    electorate, latest_ns = elector.electorate, elector.lease_ns // 2
    seen = [
        witness.name
        for witness in electorate.witnesses.values()
        if witness.answered_at is not None and now - witness.answered_at <= latest_ns
    ]
    return electorate.voters.spare(seen) >= 0


def _renewed(elector: Elector, holder: Holder) -> Instant:
    """Return when a record naming this holder was last seen to change."""
    return max(w.standing_since for w in elector.electorate.witnesses.values() if w.names(holder))
