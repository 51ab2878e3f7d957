"""The record of which node led when, and why each leadership ended.

Every node keeps its own, for display only: no election decision reads it. Other nodes' leaderships are
observed in the lease records, and their end reasons come from the node registry. Timestamps are the local
wall clock at observation, or derived from the term if observed late. Durations use the boot clock.
"""

import contextlib
from collections.abc import Iterable
from dataclasses import asdict, dataclass, fields

from leader import clock
from leader.agent.history_file import HistoryFile, Line
from leader.instances.node_entry import LARGEST_NUMBER, EndTold, as_many_as_are_read
from leader.protocol.calls import Holder
from leader.protocol.events import NS_PER_MS, Cause, Instant
from leader.protocol.snapshot import IncidentView, LeadershipView

MOST_LEADERSHIPS = 1000
MOST_INCIDENTS = 200
SLACK = 100
"""The file is compacted when it exceeds twice the live entries by this many lines."""
LONGEST_MS = 10 * 366 * 24 * 3600 * 1000
"""No leadership lasts longer, so an older term is not a timestamp."""
TOLD = 5
FRESH_MS = 120_000
"""A node publishes its last few ended leaderships plus all recent ones, because the leader of many elections
loses them all at once."""

RELEASED = "it was released"
EXPIRED = "it was neither renewed nor released, and its node has not reported why"
DOWN = "its agent was down, and did not come back in time"
UNSEEN = "its end was not observed: this node's agent was down, frozen, or had no majority"

_OF_THIS_PROCESS = ("since", "renewed", "released")


@dataclass(slots=True)
class KeptLeadership:
    """One node's period of leadership, as stored in the history.

    `since` (the start) and `renewed` (the last observed renewal) use the boot clock and are not saved. The
    other timestamps use the wall clock.
    """

    election: str
    term: int
    node: str
    began_ms: int
    ended_ms: int | None = None
    lasted_ms: int = 0
    cause: str = ""
    reason: str = ""
    since: Instant | None = None
    renewed: Instant | None = None
    released: bool = False
    """Whether a release was observed on any Redis server."""
    unseen: bool = False
    """Whether this node missed its end or the next start, which leaves the leaderless gap unknown."""

    def line(self) -> Line:
        """Return the fields that are saved in the history file."""
        return {"line": "leadership", **{name: getattr(self, name) for name in _WRITTEN}}


_WRITTEN = tuple(field.name for field in fields(KeptLeadership) if field.name not in _OF_THIS_PROCESS)


@dataclass(frozen=True, slots=True)
class Incident:
    """A freeze, suspend or clock jump of this node, as stored in the history."""

    kind: str
    at_ms: int
    duration_ms: int
    sentence: str


@dataclass(frozen=True, slots=True)
class Evidence:
    """When a lease renewal was last observed, and whether observation was interrupted.

    `blind` means that no majority was reachable for more than a lease, up to this observation.
    """

    renewed: Instant | None = None
    blind: bool = False


CLEAR = Evidence()


class History:
    """The cluster's past and current leaderships and this node's incidents, oldest first."""

    def __init__(self, history_file: HistoryFile, node: str, cluster: str) -> None:
        self._history_file = history_file
        self._node = node
        self._cluster = cluster
        self._says_cluster = False
        """Whether the file's last cluster header names this cluster."""
        self._kept: dict[tuple[str, int], KeptLeadership] = {}
        self._open: dict[str, KeptLeadership] = {}
        """The ongoing leadership of each election."""
        self._incidents: list[Incident] = []
        self._told: dict[tuple[str, int], EndTold] = {}
        self._load(history_file.read())

    def _load(self, lines: list[Line]) -> None:
        """Load the lines, skipping leaderships recorded under a different cluster name."""
        names = [line.get("name") for line in lines if line.get("line") == "cluster"]
        current = names[0] if names else self._cluster
        self._says_cluster = bool(names) and names[-1] == self._cluster
        for line in lines:
            if line.get("line") == "cluster":
                current = line.get("name")
            elif line.get("line") != "leadership" or current == self._cluster:
                with contextlib.suppress(KeyError, TypeError, ValueError):
                    self._take_line(line)
        for kept in self._kept.values():
            if kept.ended_ms is None:
                self._open[kept.election] = kept
        self._forget_the_oldest()

    def _take_line(self, line: Line) -> None:
        """Load one line; raise KeyError, TypeError or ValueError if it is malformed."""
        values = {key: value for key, value in line.items() if key not in ("line", *_OF_THIS_PROCESS)}
        if line["line"] == "leadership":
            kept = KeptLeadership(**values)  # type: ignore[arg-type]
            ended_ms = kept.began_ms if kept.ended_ms is None else kept.ended_ms
            numbers = (kept.term, kept.began_ms, ended_ms, kept.lasted_ms)
            _check((kept.election, kept.node, kept.cause, kept.reason), numbers)
            self._kept[kept.election, kept.term] = kept
        else:
            incident = Incident(**values)  # type: ignore[arg-type]
            _check((incident.kind, incident.sentence), (incident.at_ms, abs(incident.duration_ms)))
            self._incidents.append(incident)

    def _write(self, line: Line) -> None:
        """Append a line, and compact the file once most of it is outdated."""
        if not self._says_cluster:
            self._says_cluster = True
            self._history_file.add(self._cluster_line())
        self._history_file.add(line)
        if self._history_file.length > 2 * (len(self._kept) + len(self._incidents)) + SLACK:
            self._history_file.renew(self._lines)

    def _lines(self) -> list[Line]:
        leaderships = (kept.line() for kept in self._all())
        return [self._cluster_line(), *map(_incident_line, self._incidents), *leaderships]

    def _cluster_line(self) -> Line:
        """Return the header that assigns the following leaderships to this cluster."""
        return {"line": "cluster", "name": self._cluster}

    # Recording.

    def began(self, election: str, term: int, node: str, now: Instant, *, blind: bool = False) -> bool:
        """Record a leadership's start; return False if already known. `blind` means observed late."""
        known = self._open.get(election)
        if known is not None and known.term >= term:
            return False
        if known is not None:
            self._end_unseen(known, now, blind=blind)
        if (election, term) in self._kept:
            return False
        if blind and known is None:
            self._lose_the_gap(election)
        earlier_ms = _earlier_ms(term) if blind else 0
        kept = KeptLeadership(
            election, term, node, clock.wall_ms() - earlier_ms, since=now - earlier_ms * NS_PER_MS
        )
        self._kept[election, term] = self._open[election] = kept
        self._write(kept.line())
        self._forget_the_oldest()
        told = self._told.pop((election, term), None)
        if told is not None:
            self.told(node, told, now)
        return True

    def _lose_the_gap(self, election: str) -> None:
        """Mark the leaderless gap after the election's last leadership as unknown."""
        last = next((kept for kept in reversed(self._all()) if kept.election == election), None)
        if last is not None:
            last.unseen = True
            self._write(last.line())

    def ended(self, end: EndTold, at: Instant) -> None:
        """Record when and why a leadership ended, or update the reason."""
        kept = self._kept.get((end.election, end.term))
        if kept is None or (kept.cause, kept.reason) == (end.cause, end.reason):
            return
        if kept.ended_ms is None:
            kept.ended_ms = clock.wall_ms() - (clock.now_ns() - at) // NS_PER_MS
            lasted_ms = kept.ended_ms - kept.began_ms
            kept.lasted_ms = max(0, lasted_ms if kept.since is None else (at - kept.since) // NS_PER_MS)
            if self._open.get(kept.election) is kept:
                del self._open[kept.election]
        kept.cause, kept.reason = end.cause, end.reason
        self._write(kept.line())

    def seen(self, election: str, holder: Holder | None, now: Instant, sight: Evidence = CLEAR) -> bool:
        """Record the holder that a majority names; return True if another node has become leader."""
        known = self._open.get(election) or self._back(election, holder)
        if known is not None and holder is not None and known.term == holder.term:
            known.renewed = sight.renewed
            return False
        if holder is not None:
            is_new = self.began(election, holder.term, holder.node, now, blind=sight.blind)
            return is_new and holder.node != self._node
        if known is not None and known.node != self._node:
            self._end_unseen(known, now, blind=sight.blind)
        return False

    def _back(self, election: str, holder: Holder | None) -> KeptLeadership | None:
        """Reopen and return the last leadership if it was presumed over but is observed again."""
        last = self._kept.get((election, holder.term)) if holder else None
        if last is None or holder is None or last.node != holder.node or last.node == self._node:
            return None
        is_last = all(k.term <= last.term for k in self._kept.values() if k.election == election)
        if not is_last or last.cause not in (Cause.EXPIRED, Cause.UNSEEN):
            return None
        last.ended_ms, last.lasted_ms, last.cause, last.reason, last.unseen = None, 0, "", "", False
        self._open[election] = last
        self._write(last.line())
        return last

    def knows(self, election: str, term: int) -> bool:
        """Return whether the history contains a leadership with this term."""
        return (election, term) in self._kept

    def saw_release(self, election: str, term: int) -> None:
        """Record that a Redis server reported this term as released."""
        known = self._open.get(election)
        if known is not None and known.term == term:
            known.released = True

    def told(self, node: str, end: EndTold, now: Instant) -> None:
        """Record another node's report of why one of its own leaderships ended."""
        kept = self._kept.get((end.election, end.term))
        if kept is None:
            self._told[end.election, end.term] = end
            if len(self._told) > MOST_LEADERSHIPS:
                del self._told[next(iter(self._told))]
        elif kept.node == node:
            self.ended(end, now)

    def happened(self, kind: str, duration_ms: int, sentence: str) -> None:
        """Record an incident of this node."""
        incident = Incident(kind, clock.wall_ms(), duration_ms, sentence)
        self._incidents.append(incident)
        self._write(_incident_line(incident))
        self._forget_the_oldest()

    def _end_unseen(self, kept: KeptLeadership, now: Instant, *, blind: bool) -> None:
        """End a leadership that is no longer observed: now if released, else at its last renewal."""
        cause, reason, at = Cause.EXPIRED, EXPIRED, max(kept.renewed or now, kept.since or 0)
        if kept.released:
            cause, reason, at = Cause.RELEASED, RELEASED, now
        elif kept.since is None and kept.node == self._node:
            reason, kept.unseen = DOWN, True
        elif blind:
            cause, reason, kept.unseen = Cause.UNSEEN, UNSEEN, True
        self.ended(EndTold(kept.election, kept.term, cause, reason), at)

    def _forget_the_oldest(self) -> None:
        for key in list(self._kept)[: max(0, len(self._kept) - MOST_LEADERSHIPS)]:
            del self._kept[key]
        del self._incidents[:-MOST_INCIDENTS]

    # Queries.

    def own_ends(self) -> tuple[EndTold, ...]:
        """Return how this node's recent leaderships ended, for its registry entry."""
        own = [kept for kept in self._all() if kept.node == self._node and kept.cause]
        fresh_ms = clock.wall_ms() - FRESH_MS
        worth = [kept for kept in own[:-TOLD] if (kept.ended_ms or 0) > fresh_ms] + own[-TOLD:]
        return as_many_as_are_read([EndTold(k.election, k.term, k.cause, k.reason) for k in worth])

    def leaderships(self, now: Instant) -> tuple[LeadershipView, ...]:
        """Return all leaderships, newest first."""
        views = []
        next_began: dict[str, int] = {}
        for kept in reversed(self._all()):
            views.append(_view(kept, next_began.get(kept.election), now))
            next_began[kept.election] = kept.began_ms
        return tuple(views)

    def incidents(self) -> tuple[IncidentView, ...]:
        """Return all incidents, newest first."""
        now_ms = clock.wall_ms()
        return tuple(
            IncidentView(
                kind=incident.kind,
                at=clock.utc_iso(incident.at_ms),
                ms_ago=max(0, now_ms - incident.at_ms),
                duration_ms=incident.duration_ms,
                sentence=incident.sentence,
            )
            for incident in reversed(self._incidents)
        )

    def _all(self) -> list[KeptLeadership]:
        return list(self._kept.values())


def _earlier_ms(term: int) -> int:
    """Estimate a leadership's age in milliseconds from its term, or return 0 if implausible.

    Terms usually come from the Redis servers' clocks (rule R2), but may run ahead of them.
    """
    ago_ms = clock.wall_ms() - term
    return ago_ms if 0 < ago_ms < LONGEST_MS else 0


def _view(kept: KeptLeadership, next_began_ms: int | None, now: Instant) -> LeadershipView:
    lasted_ms = kept.lasted_ms
    if kept.ended_ms is None:
        lasted_ms = clock.wall_ms() - kept.began_ms if kept.since is None else (now - kept.since) // NS_PER_MS
    is_unseen = kept.ended_ms is None or next_began_ms is None or kept.unseen
    return LeadershipView(
        election=kept.election,
        term=kept.term,
        node=kept.node,
        began=clock.utc_iso(kept.began_ms),
        ended="" if kept.ended_ms is None else clock.utc_iso(kept.ended_ms),
        lasted_ms=max(0, lasted_ms),
        cause=kept.cause,
        reason=kept.reason,
        gap_ms=None if is_unseen else max(0, (next_began_ms or 0) - (kept.ended_ms or 0)),
    )


def _check(texts: Iterable[object], numbers: Iterable[object]) -> None:
    """Raise ValueError unless all texts are strings and all numbers are integers in range."""
    are_texts = all(isinstance(text, str) for text in texts)
    if not are_texts or not all(isinstance(n, int) and 0 <= n <= LARGEST_NUMBER for n in numbers):
        raise ValueError("a damaged line")


def _incident_line(incident: Incident) -> Line:
    return {"line": "incident", **asdict(incident)}
