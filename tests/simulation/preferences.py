"""Independent check that each preemption was justified by the registry entries that the agent saw.

It uses only input events and the resulting leaderships, never an elector's internal state.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.events import CandidateNode, Instant


@dataclass(slots=True)
class PreemptionState:
    """Preemption state of one agent in one election."""

    since: dict[str, tuple[str, Instant, Instant]] = field(default_factory=dict)
    """Per node: its incarnation, since when it is eligible with a higher priority, and when last seen."""
    led_since: Instant = 0
    in_vain: int = 0
    """Number of consecutive preemptions after which this same agent became leader again."""


class PreemptionChecker:
    """Checker for all preemptions in one simulation."""

    def __init__(self) -> None:
        self._rooms: dict[tuple[object, str], PreemptionState] = {}
        self._made_room: dict[str, object] = {}
        """Per election, the agent that was last preempted, if there has been no leader since."""
        self.in_vain = 0
        """Number of preemptions that followed one in which no successor took over."""

    def _room(self, agent: object, election: str) -> PreemptionState:
        return self._rooms.setdefault((agent, election), PreemptionState())

    def shown(
        self, agent: object, election: str, seen: Iterable[CandidateNode], own: tuple[int, int], now: Instant
    ) -> None:
        """Record the candidates that an agent sees; `own` is its priority and its lease in nanoseconds."""
        room, (priority, lease_ns) = self._room(agent, election), own
        before, room.since = room.since, {}
        for one in seen:
            if not one.contends or not one.sees_majority or one.priority <= priority:
                continue
            if now - one.seen_at >= lease_ns:
                continue
            incarnation, since, seen_at = before.get(one.node, ("", 0, 0))
            if incarnation != one.incarnation or one.seen_at - seen_at >= lease_ns:
                since = now
            room.since[one.node] = (one.incarnation, since, one.seen_at)

    def gained(self, agent: object, election: str, now: Instant) -> None:
        """Record that an agent became leader."""
        room = self._room(agent, election)
        room.led_since = now
        made_room = self._made_room.pop(election, None)
        if made_room is agent:
            room.in_vain += 1
        elif made_room is not None:
            self._room(made_room, election).in_vain = 0

    def made_room(self, agent: object, election: str, successor: str, delay_ms: int, now: Instant) -> str:
        """Check this agent's preemption; return the violation, or an empty string."""
        room = self._room(agent, election)
        self._made_room[election] = agent
        self.in_vain += room.in_vain > 0
        pause_ns = (delay_ms * MILLISECOND_NS) << min(room.in_vain, 10)
        if successor not in room.since:
            return f"{successor} was not shown as better and able to lead"
        if now - room.since[successor][1] < pause_ns:
            return f"{successor} was not stable for {pause_ns / 1e9:.0f} s"
        if now - room.led_since < pause_ns:
            return f"it had led for less than {pause_ns / 1e9:.0f} s, after {room.in_vain} in vain"
        return ""
