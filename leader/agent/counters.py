"""Counters of the agent's events since it started, for the metrics."""

from collections import Counter
from dataclasses import field

from leader.base.event_bus import AgentEvent
from leader.base.immutable import immutable

INCIDENTS = ("frozen", "suspended", "clock-jumped")
"""Kinds of clock incident that can affect the process or the machine."""


@immutable
class AgentEventCounters:
    """Counters of leadership changes, failed claims and incidents since the process started."""

    gained: Counter[str] = field(default_factory=Counter)
    """Leaderships that this node has won, by election."""
    resumed: Counter[str] = field(default_factory=Counter)
    """Leaderships resumed after a restart, by election."""
    lost: Counter[tuple[str, str]] = field(default_factory=Counter)
    """Leaderships lost, by election and cause."""
    failed_claims: Counter[str] = field(default_factory=Counter)
    incidents: Counter[str] = field(default_factory=Counter)
    """Clock incidents, by kind."""

    def on_event(self, change: AgentEvent) -> None:
        """Count one of the agent's events."""
        event, election = str(change["event"]), str(change.get("election", ""))
        match event:
            case "gained":
                (self.resumed if change["resumed"] else self.gained)[election] += 1
            case "lost":
                self.lost[election, str(change["cause"])] += 1
            case "claim-failed":
                self.failed_claims[election] += 1
            case _ if event in INCIDENTS:
                self.incidents[event] += 1
