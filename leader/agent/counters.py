"""Counters of the agent's events since it started, for the metrics."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import field

from leader.base.event_bus import AgentEvent
from leader.base.immutable import immutable
from leader.election.latency import LatencyHistogram

INCIDENTS = ("frozen", "suspended", "clock-jumped")
"""Kinds of clock incident that can affect the process or the machine."""


@immutable
class AgentMetricCounters:
    """Event totals since the agent started, such as leaderships won and lost, for Prometheus metrics."""

    gained: Mapping[str, int] = field(default_factory=dict)
    """Leaderships that this node has won, by election."""
    resumed: Mapping[str, int] = field(default_factory=dict)
    """Leaderships resumed after a restart, by election."""
    lost: Mapping[tuple[str, str], int] = field(default_factory=dict)
    """Leaderships lost, by election and cause."""
    failed_claims: Mapping[str, int] = field(default_factory=dict)
    incidents: Mapping[str, int] = field(default_factory=dict)
    """Clock incidents, by kind."""
    round_trips: Mapping[str, LatencyHistogram] = field(default_factory=dict)
    """Round-trip times, by instance."""


class AgentEventCounters:
    """Counters of leadership changes, failed claims and incidents since the process started."""

    def __init__(self) -> None:
        self.gained: Counter[str] = Counter()
        self.resumed: Counter[str] = Counter()
        self.lost: Counter[tuple[str, str]] = Counter()
        self.failed_claims: Counter[str] = Counter()
        self.incidents: Counter[str] = Counter()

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
            case _:
                pass
