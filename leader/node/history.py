"""The record of which node led when, and why each leadership ended.

Every node keeps its own, for display only: no election decision reads it. Other nodes' leaderships are
observed in the lease records, and their end reasons come from the node registry. Timestamps are the local
wall clock at observation, or derived from the term if observed late. Durations use the boot clock.
"""

import contextlib
from dataclasses import asdict, dataclass, fields, replace

from leader.base import clock
from leader.base.durations import DAY_MS, MILLISECOND_NS
from leader.base.immutable import immutable
from leader.base.snapshot import LeadershipPeriodView, StallOrClockJumpView
from leader.base.validators import require_int, require_strings
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.events import Instant, LeadershipEndCause
from leader.membership.entry import MAX_NUMBER, PublishedLeadershipEndCause, trim_ends
from leader.node.history_file import HistoryLine, LeadershipHistoryFile

MAX_LEADERSHIPS = 1000
MAX_INCIDENTS = 200
COMPACTION_SLACK = 100
"""The file is compacted when it exceeds twice the live entries by this many lines."""
MAX_LEADERSHIP_MS = 10 * 366 * DAY_MS
"""No leadership lasts longer, so an older term is not a timestamp."""
MIN_PUBLISHED_ENDS = 5
RECENT_END_MS = 120_000
"""A node publishes its last few ended leaderships plus all recent ones, because the leader of many elections
loses them all at once."""

RELEASED = "it was released"
EXPIRED = "it was neither renewed nor released, and its node has not reported why"
DOWN = "its agent was down, and did not come back in time"
UNSEEN = "its end was not observed: this node's agent was down, frozen, or had no majority"

_TRANSIENT_FIELDS = ("since", "renewed", "released")


@dataclass(slots=True)
class LeadershipHistoryEntry:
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

    def line(self) -> HistoryLine:
        """Return the fields that are saved in the history file."""
        return {"line": "leadership", **{name: getattr(self, name) for name in _SAVED_FIELDS}}


_SAVED_FIELDS = tuple(
    field.name for field in fields(LeadershipHistoryEntry) if field.name not in _TRANSIENT_FIELDS
)


@immutable
class StallHistoryEntry:
    """A freeze, suspend or clock jump of this node, as stored in the history."""

    kind: str
    at_ms: int
    duration_ms: int
    sentence: str


@immutable
class LeaseRenewalObservation:
    """The time at which this node last saw the leader renew its lease.

    `blind` means that this node may have missed changes: it had been unable to reach a majority of the Redis
    servers for more than one lease period.
    """

    renewed: Instant | None = None
    blind: bool = False


UNINTERRUPTED = LeaseRenewalObservation()


class LeadershipHistory:
    """The record of which node led when, and of this node's freezes, suspends and clock jumps."""

    def __init__(self, history_file: LeadershipHistoryFile, node: str, cluster: str) -> None:
        self._history_file = history_file
        self._node = node
        self._cluster = cluster
        self._has_cluster_header = False
        """Whether the file's last cluster header names this cluster."""
        self._own_ends: tuple[PublishedLeadershipEndCause, ...] | None = None
        """The cached result of `own_ends`, which every heartbeat needs."""
        self._entries: dict[tuple[str, int], LeadershipHistoryEntry] = {}
        self._ongoing: dict[str, LeadershipHistoryEntry] = {}
        """The ongoing leadership of each election."""
        self._incidents: list[StallHistoryEntry] = []
        self._unmatched_ends: dict[tuple[str, int], PublishedLeadershipEndCause] = {}
        self._load(history_file.read())

    def _load(self, lines: list[HistoryLine]) -> None:
        """Load the history file's lines, skipping leaderships recorded under another cluster name."""
        names = [line.get("name") for line in lines if line.get("line") == "cluster"]
        current = names[0] if names else self._cluster
        self._has_cluster_header = bool(names) and names[-1] == self._cluster
        for line in lines:
            if line.get("line") == "cluster":
                current = line.get("name")
            elif line.get("line") != "leadership" or current == self._cluster:
                with contextlib.suppress(KeyError, TypeError, ValueError):
                    self._load_line(line)
        for entry in self._entries.values():
            if entry.ended_ms is None:
                self._ongoing[entry.election] = entry
        self._trim()

    def _load_line(self, line: HistoryLine) -> None:
        """Load one line; raise KeyError, TypeError or ValueError if it is malformed."""
        values = {key: value for key, value in line.items() if key not in ("line", *_TRANSIENT_FIELDS)}
        if line["line"] == "leadership":
            entry = LeadershipHistoryEntry(**values)  # type: ignore[arg-type]
            ended_ms = entry.began_ms if entry.ended_ms is None else entry.ended_ms
            require_strings([entry.election, entry.node, entry.cause, entry.reason])
            for number in (entry.term, entry.began_ms, ended_ms, entry.lasted_ms):
                require_int(number, maximum=MAX_NUMBER)
            self._entries[entry.election, entry.term] = entry
        else:
            incident = StallHistoryEntry(**values)  # type: ignore[arg-type]
            require_strings([incident.kind, incident.sentence])
            require_int(incident.at_ms, maximum=MAX_NUMBER)
            require_int(incident.duration_ms, -MAX_NUMBER, MAX_NUMBER)
            self._incidents.append(incident)

    def _write(self, line: HistoryLine) -> None:
        """Append a line, and compact the file once most of it is outdated."""
        if not self._has_cluster_header:
            self._has_cluster_header = True
            self._history_file.add(self._cluster_line())
        self._history_file.add(line)
        self._own_ends = None
        if self._history_file.length > 2 * (len(self._entries) + len(self._incidents)) + COMPACTION_SLACK:
            self._history_file.compact(self._lines)

    def _lines(self) -> list[HistoryLine]:
        leaderships = (entry.line() for entry in self._all())
        return [self._cluster_line(), *map(_incident_line, self._incidents), *leaderships]

    def _cluster_line(self) -> HistoryLine:
        """Return the history file's header line, which names the cluster that later lines belong to."""
        return {"line": "cluster", "name": self._cluster}

    # Recording.

    def record_start(self, election: str, term: int, node: str, now: Instant, *, blind: bool = False) -> bool:
        """Record that a node became the leader; return False if that is already recorded.

        `blind` means that this node noticed the change late.
        """
        known = self._ongoing.get(election)
        if known is not None and known.term >= term:
            return False
        if known is not None:
            self._end_unseen(known, now, blind=blind)
        if (election, term) in self._entries:
            return False
        if blind and known is None:
            self._mark_gap_unknown(election)
        age_ms = _estimate_age_ms(term) if blind else 0
        entry = LeadershipHistoryEntry(
            election, term, node, clock.wall_ms() - age_ms, since=now - age_ms * MILLISECOND_NS
        )
        self._entries[election, term] = self._ongoing[election] = entry
        self._write(entry.line())
        self._trim()
        reported_end = self._unmatched_ends.pop((election, term), None)
        if reported_end is not None:
            self.record_reported_end(node, reported_end, now)
        return True

    def _mark_gap_unknown(self, election: str) -> None:
        """Mark the length of the leaderless period after the election's latest leadership as unknown."""
        last = next((entry for entry in reversed(self._all()) if entry.election == election), None)
        if last is not None:
            last.unseen = True
            self._write(last.line())

    def record_end(self, end: PublishedLeadershipEndCause, at: Instant) -> None:
        """Record when and why a leadership ended, or update the reason."""
        entry = self._entries.get((end.election, end.term))
        if entry is None or (entry.cause, entry.reason) == (end.cause, end.reason):
            return
        if entry.ended_ms is None:
            entry.ended_ms = clock.wall_ms() - (clock.now_ns() - at) // MILLISECOND_NS
            lasted_ms = entry.ended_ms - entry.began_ms
            entry.lasted_ms = max(
                0, lasted_ms if entry.since is None else (at - entry.since) // MILLISECOND_NS
            )
            if self._ongoing.get(entry.election) is entry:
                del self._ongoing[entry.election]
        entry.cause, entry.reason = end.cause, end.reason
        self._write(entry.line())

    def record_holder(
        self,
        election: str,
        holder: LeaseHolder | None,
        now: Instant,
        observation: LeaseRenewalObservation = UNINTERRUPTED,
    ) -> bool:
        """Record the lease holder that most Redis servers report; return True if another node took over."""
        known = self._ongoing.get(election) or self._reopen(election, holder)
        if known is not None and holder is not None and known.term == holder.term:
            known.renewed = observation.renewed
            return False
        if holder is not None:
            is_new = self.record_start(election, holder.term, holder.node, now, blind=observation.blind)
            return is_new and holder.node != self._node
        if known is not None and known.node != self._node:
            self._end_unseen(known, now, blind=observation.blind)
        return False

    def _reopen(self, election: str, holder: LeaseHolder | None) -> LeadershipHistoryEntry | None:
        """Undo the recorded end of another node's leadership if `holder` shows that the node still leads.

        Return the reopened history entry, or None if nothing changed.
        """
        last = self._entries.get((election, holder.term)) if holder else None
        if last is None or holder is None or last.node != holder.node or last.node == self._node:
            return None
        is_last = all(k.term <= last.term for k in self._entries.values() if k.election == election)
        if not is_last or last.cause not in (LeadershipEndCause.EXPIRED, LeadershipEndCause.UNSEEN):
            return None
        last.ended_ms, last.lasted_ms, last.cause, last.reason, last.unseen = None, 0, "", "", False
        self._ongoing[election] = last
        self._write(last.line())
        return last

    def contains(self, election: str, term: int) -> bool:
        """Return whether the history contains a leadership with this term."""
        return (election, term) in self._entries

    def record_release(self, election: str, term: int) -> None:
        """Record that the leader of this election term released its lease, as a Redis server reported."""
        known = self._ongoing.get(election)
        if known is not None and known.term == term:
            known.released = True

    def record_reported_end(self, node: str, end: PublishedLeadershipEndCause, now: Instant) -> None:
        """Record another node's report of why one of its own leaderships ended."""
        entry = self._entries.get((end.election, end.term))
        if entry is None:
            self._unmatched_ends[end.election, end.term] = end
            if len(self._unmatched_ends) > MAX_LEADERSHIPS:
                del self._unmatched_ends[next(iter(self._unmatched_ends))]
        elif entry.node == node:
            # The other node wrote the reason about itself.
            reason = end.reason if node == self._node else end.reason.replace("this node", node)
            self.record_end(replace(end, reason=reason), now)

    def record_incident(self, kind: str, duration_ms: int, message: str) -> None:
        """Record a process freeze, suspend or clock jump on this node."""
        incident = StallHistoryEntry(kind, clock.wall_ms(), duration_ms, message)
        self._incidents.append(incident)
        self._write(_incident_line(incident))
        self._trim()

    def _end_unseen(self, entry: LeadershipHistoryEntry, now: Instant, *, blind: bool) -> None:
        """Record the end of a leadership whose leader has not reported why it ended.

        The end time is `now` if the lease was released, and otherwise the last observed lease renewal.
        `blind` means that this node could not observe the election for a while.
        """
        cause, reason, at = LeadershipEndCause.EXPIRED, EXPIRED, max(entry.renewed or now, entry.since or 0)
        if entry.released:
            cause, reason, at = LeadershipEndCause.RELEASED, RELEASED, now
        elif entry.since is None and entry.node == self._node:
            reason, entry.unseen = DOWN, True
        elif blind:
            cause, reason, entry.unseen = LeadershipEndCause.UNSEEN, UNSEEN, True
        self.record_end(PublishedLeadershipEndCause(entry.election, entry.term, cause, reason), at)

    def _trim(self) -> None:
        for key in list(self._entries)[: max(0, len(self._entries) - MAX_LEADERSHIPS)]:
            del self._entries[key]
        del self._incidents[:-MAX_INCIDENTS]

    # Queries.

    def own_ends(self) -> tuple[PublishedLeadershipEndCause, ...]:
        """Return why this node's recent leaderships ended, for publishing to the other nodes."""
        if self._own_ends is None or len(self._own_ends) > MIN_PUBLISHED_ENDS:  # the extra ones expire
            own = [entry for entry in self._all() if entry.node == self._node and entry.cause]
            fresh_ms = clock.wall_ms() - RECENT_END_MS
            recent = [entry for entry in own[:-MIN_PUBLISHED_ENDS] if (entry.ended_ms or 0) > fresh_ms]
            recent += own[-MIN_PUBLISHED_ENDS:]
            ends = [PublishedLeadershipEndCause(e.election, e.term, e.cause, e.reason) for e in recent]
            self._own_ends = trim_ends(ends)
        return self._own_ends

    def leaderships(self, now: Instant) -> tuple[LeadershipPeriodView, ...]:
        """Return all leaderships, newest first."""
        views = []
        next_began: dict[str, int] = {}
        for entry in reversed(self._all()):
            views.append(_view(entry, next_began.get(entry.election), now))
            next_began[entry.election] = entry.began_ms
        return tuple(views)

    def incidents(self) -> tuple[StallOrClockJumpView, ...]:
        """Return this node's recorded process freezes, suspends and clock jumps, newest first."""
        now_ms = clock.wall_ms()
        return tuple(
            StallOrClockJumpView(
                kind=incident.kind,
                at=clock.utc_iso(incident.at_ms),
                ms_ago=max(0, now_ms - incident.at_ms),
                duration_ms=incident.duration_ms,
                sentence=incident.sentence,
            )
            for incident in reversed(self._incidents)
        )

    def _all(self) -> list[LeadershipHistoryEntry]:
        return list(self._entries.values())


def _estimate_age_ms(term: int) -> int:
    """Estimate how many milliseconds ago a leadership began, by reading its term number as a timestamp.

    Terms usually come from the Redis servers' clocks (rule R2 in DESIGN.md), but may run ahead of them.
    Return 0 if the result is implausible.
    """
    ago_ms = clock.wall_ms() - term
    return ago_ms if 0 < ago_ms < MAX_LEADERSHIP_MS else 0


def _view(entry: LeadershipHistoryEntry, next_began_ms: int | None, now: Instant) -> LeadershipPeriodView:
    lasted_ms = entry.lasted_ms
    if entry.ended_ms is None:
        lasted_ms = (
            clock.wall_ms() - entry.began_ms if entry.since is None else (now - entry.since) // MILLISECOND_NS
        )
    is_unseen = entry.ended_ms is None or next_began_ms is None or entry.unseen
    return LeadershipPeriodView(
        election=entry.election,
        term=entry.term,
        node=entry.node,
        began=clock.utc_iso(entry.began_ms),
        ended="" if entry.ended_ms is None else clock.utc_iso(entry.ended_ms),
        lasted_ms=max(0, lasted_ms),
        cause=entry.cause,
        reason=entry.reason,
        gap_ms=None if is_unseen else max(0, (next_began_ms or 0) - (entry.ended_ms or 0)),
    )


def _incident_line(incident: StallHistoryEntry) -> HistoryLine:
    return {"line": "incident", **asdict(incident)}
