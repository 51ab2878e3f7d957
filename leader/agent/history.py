"""Who led when, and why each leadership ended: kept on every node, for people.

What this node led it knows. Of others it sees the records, and it is told the causes: each node registers how
the last leaderships that it had have ended. All times are this node's own wall clock, at the moment of sight,
or as a term says where that was later; how long something lasted is counted on the boot clock. No decision
about an election reads any of it.

The file has a line of JSON for each thing, the last of a kind counts. It is written a moment after the event
and without fsync, since nothing depends on it: a crash may cost the last lines, and a torn one itself; once
most of it is outdated, it is written anew. A disk that is full costs the history, and one line in the log.
"""

import asyncio
import contextlib
import json
import os
from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, dataclass, fields
from functools import partial
from pathlib import Path

from leader import clock
from leader.agent.logs import Change, Changes, log
from leader.agent.membership import Registry
from leader.agent.scheduling import Soon, on_a_thread
from leader.files import MOST_KEPT_BYTES, open_own, read_limited, replace
from leader.instances.node_entry import LARGEST_NUMBER, EndTold, Entry, as_many_as_are_read
from leader.protocol.calls import Holder, Record, State
from leader.protocol.elector import Elector
from leader.protocol.events import NS_PER_MS, Cause, Instant
from leader.protocol.snapshot import IncidentView, LeadershipView

FILE = "history.jsonl"
WRITING_WAITS_S = 0.5
"""So long after an event its line is written, with those of others."""

Line = Mapping[str, object]


class HistoryFile:
    """The file in one directory, whose lock the caller has."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE
        self._waiting: list[Line] = []
        self._whole: Callable[[], list[Line]] | None = None
        """Says all lines that are to take the place of those that there are."""
        self.length = 0
        """How many lines the file has, with those that wait."""
        self._wanted = asyncio.Event()
        self._fails = False

    def read(self) -> list[Line]:
        """All lines that can be read, in order."""
        try:
            texts = read_limited(self._path, MOST_KEPT_BYTES).decode(errors="replace").splitlines()
        except FileNotFoundError:
            return []
        except OSError as error:
            self._complain(error)
            return []
        self.length = len(texts)
        return [line for text in texts if (line := _parsed(text)) is not None]

    def add(self, line: Line) -> None:
        """Have one more line written, soon."""
        self._waiting.append(line)
        self.length += 1
        self._wanted.set()

    def renew(self, whole: Callable[[], list[Line]]) -> None:
        """Have the file written anew, soon, with the lines that there are by then."""
        self._whole = whole
        self._wanted.set()

    async def run(self) -> None:
        """Write what waits, until cancelled."""
        while True:
            await self._wanted.wait()
            await asyncio.sleep(WRITING_WAITS_S)
            self._wanted.clear()
            try:
                await on_a_thread(self._task())
            except OSError as error:
                self._complain(error)
            else:
                self._fails = False

    def close(self) -> None:
        """Write what still waits, now."""
        try:
            self._task()()
        except OSError as error:
            self._complain(error)

    def _task(self) -> Callable[[], None]:
        """What writes all that waits."""
        lines, whole = self._waiting, self._whole
        self._waiting, self._whole = [], None
        if whole is None:
            return partial(self._append, lines)
        lines = whole()
        self.length = len(lines)
        return lambda: replace(self._path, _text(lines), durably=True)

    def _append(self, lines: Iterable[Line]) -> None:
        text = _text(lines)
        if not text:
            return
        descriptor = open_own(self._path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        with os.fdopen(descriptor, "a+b") as file:
            size = file.tell()
            is_torn = size > 0 and os.pread(file.fileno(), 1, size - 1) != b"\n"
            file.write((b"\n" if is_torn else b"") + text.encode())

    def _complain(self, error: OSError) -> None:
        if not self._fails:
            log.warning(
                "the history in %s cannot be kept (%s): make room, or make it writable",
                self._path,
                error.strerror,
            )
        self._fails = True


def _text(lines: Iterable[Line]) -> str:
    return "".join(f"{json.dumps(line, separators=(',', ':'))}\n" for line in lines)


def _parsed(text: str) -> Line | None:
    try:
        line = json.loads(text)
    except (ValueError, RecursionError):
        return None
    return line if isinstance(line, dict) else None


MOST_LEADERSHIPS = 1000
MOST_INCIDENTS = 200
SLACK = 100
"""So many lines more than twice what is kept may stand in the file."""
LONGEST_MS = 10 * 366 * 24 * 3600 * 1000
"""No leadership lasts for longer: a term that is older is no time."""
TOLD = 5
FRESH_MS = 120_000
"""The last ended leaderships of this node are told to the others, and all that ended lately: one that leads
many elections loses them at one moment."""

RELEASED = "it was released"
EXPIRED = "it was neither renewed nor released, and its node has not said why"
DOWN = "its agent was down, and did not come back in time"
UNSEEN = "nothing more was seen of it: this node's agent was down, stood still, or had no majority"

_OF_THIS_PROCESS = ("since", "renewed", "released")


@dataclass(slots=True)
class KeptLeadership:
    """One leadership: times on the wall clock, but for two that stand on the boot clock of this process.

    `since` is when it began, `renewed` when it was last seen to be renewed.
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
    """Whether one of its records was seen to be released."""
    unseen: bool = False
    """This node was blind when it ended or the next one began, so nobody here knows how long nobody led."""

    def line(self) -> Line:
        """What is written down of it."""
        return {"line": "leadership", **{name: getattr(self, name) for name in _WRITTEN}}


_WRITTEN = tuple(field.name for field in fields(KeptLeadership) if field.name not in _OF_THIS_PROCESS)


@dataclass(frozen=True, slots=True)
class Incident:
    """One incident, as it is written down."""

    kind: str
    at_ms: int
    duration_ms: int
    sentence: str


@dataclass(frozen=True, slots=True)
class Evidence:
    """How well this node sees the records: when they were last seen to be renewed.

    `blind`: for longer than a lease, up to now or up to this very look, it saw too few of them.
    """

    renewed: Instant | None = None
    blind: bool = False


CLEAR = Evidence()


class History:
    """The leaderships of all elections of a cluster and the incidents of this node, the oldest first."""

    def __init__(self, history_file: HistoryFile, node: str, cluster: str) -> None:
        self._history_file = history_file
        self._node = node
        self._cluster = cluster
        self._says_cluster = False
        """Whether the file says last that what follows is of this cluster."""
        self._kept: dict[tuple[str, int], KeptLeadership] = {}
        self._open: dict[str, KeptLeadership] = {}
        """The last leadership of each election, while it lasts."""
        self._incidents: list[Incident] = []
        self._told: dict[tuple[str, int], EndTold] = {}
        self._load(history_file.read())

    def _load(self, lines: list[Line]) -> None:
        """Take in what is of this cluster: a node may have had another one's name for a while."""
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
        """Raise a KeyError, TypeError or ValueError at one that somebody would stumble over later."""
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
        """Have it written, and the file anew once most of it is outdated."""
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
        """What says whose the leaderships below it are."""
        return {"line": "cluster", "name": self._cluster}

    # What is taken in.

    def began(self, election: str, term: int, node: str, now: Instant, *, blind: bool = False) -> bool:
        """Note that a node leads; False if that is known. `blind`: nothing was seen until a moment ago."""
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
        """Note that it is unknown for how long nobody led after the last leadership."""
        last = next((kept for kept in reversed(self._all()) if kept.election == election), None)
        if last is not None:
            last.unseen = True
            self._write(last.line())

    def ended(self, end: EndTold, at: Instant) -> None:
        """Note when and why a leadership was over, or what is better known about the reason now."""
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
        """Take in which holder a majority of the instances names; True if another node is seen to lead."""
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
        """The last leadership, if it was lost sight of and is seen again: it has never ended."""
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
        """Whether there is such a leadership."""
        return (election, term) in self._kept

    def saw_release(self, election: str, term: int) -> None:
        """Note that a record of that term was released."""
        known = self._open.get(election)
        if known is not None and known.term == term:
            known.released = True

    def told(self, node: str, end: EndTold, now: Instant) -> None:
        """Take in what another node says about the end of one of its own leaderships."""
        kept = self._kept.get((end.election, end.term))
        if kept is None:
            self._told[end.election, end.term] = end
            if len(self._told) > MOST_LEADERSHIPS:
                del self._told[next(iter(self._told))]
        elif kept.node == node:
            self.ended(end, now)

    def happened(self, kind: str, duration_ms: int, sentence: str) -> None:
        """Note an incident of this node."""
        incident = Incident(kind, clock.wall_ms(), duration_ms, sentence)
        self._incidents.append(incident)
        self._write(_incident_line(incident))
        self._forget_the_oldest()

    def _end_unseen(self, kept: KeptLeadership, now: Instant, *, blind: bool) -> None:
        """End one of which nothing more is seen; unless it was released, it was last renewed then."""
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

    # What is told.

    def own_ends(self) -> tuple[EndTold, ...]:
        """How the last leaderships of this node have ended, for the others."""
        own = [kept for kept in self._all() if kept.node == self._node and kept.cause]
        fresh_ms = clock.wall_ms() - FRESH_MS
        worth = [kept for kept in own[:-TOLD] if (kept.ended_ms or 0) > fresh_ms] + own[-TOLD:]
        return as_many_as_are_read([EndTold(k.election, k.term, k.cause, k.reason) for k in worth])

    def leaderships(self, now: Instant) -> tuple[LeadershipView, ...]:
        """All leaderships, the newest first."""
        views = []
        next_began: dict[str, int] = {}
        for kept in reversed(self._all()):
            views.append(_view(kept, next_began.get(kept.election), now))
            next_began[kept.election] = kept.began_ms
        return tuple(views)

    def incidents(self) -> tuple[IncidentView, ...]:
        """All incidents, the newest first."""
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
    """How long ago a leadership began that is first seen in the middle: a term is mostly a time.

    Source: rule R2, which takes it from the instances' clocks; one that is ahead of them says nothing.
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
    """Raise a ValueError if one of them is not what it should be."""
    are_texts = all(isinstance(text, str) for text in texts)
    if not are_texts or not all(isinstance(n, int) and 0 <= n <= LARGEST_NUMBER for n in numbers):
        raise ValueError("a damaged line")


def _incident_line(incident: Incident) -> Line:
    return {"line": "incident", **asdict(incident)}


LOOKING_WAITS_S = 0.05
"""So long after a notice the records are looked at."""


class HistoryWriter:
    """Keeps the history of one agent up to date."""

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
        """When a majority was last seen, by election."""
        self._look_soon = Soon(self.look)
        changes.subscribe(self._hear)

    def notice(self, election: str, record: Record) -> None:
        """Take in a record that an instance has published; most renew what is known."""
        term = record.holder.term if record.holder else record.term
        sight = record.state, term
        if self._noticed.get(election) == sight:
            return
        self._noticed[election] = sight
        if record.state is State.RELEASED:
            self._hear_of_release(election, term)
        self._look_soon.ask(LOOKING_WAITS_S)

    def look(self) -> None:
        """Write down who leads, if a majority of the records says it, and how other leaderships ended."""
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
        """How well the records are seen; None if that says nothing: before they ever were, or in a stall."""
        election = elector.identity.election
        saw_at = self._saw_at.get(election)
        is_blind = saw_at is None or now - saw_at > elector.lease_ns
        if holder is not None or _sees_majority(elector, now):
            self._saw_at[election] = now
        elif saw_at is None or not is_blind:
            return None
        return Evidence(_renewed(elector, holder) if holder else None, is_blind)

    def _hear_of_release(self, election: str, term: int) -> None:
        """The first instance says so; if its holder was not seen to lead yet, others may still name it."""
        if not self._history.knows(election, term):
            self.look()
        self._history.saw_release(election, term)

    def close(self) -> None:
        """Look no more of itself."""
        self._look_soon.cancel()

    def _hear(self, change: Change) -> None:
        """Write down what this node has led, and why no longer."""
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
    """Whether so many instances have answered within half of a lease: they are asked three times in one.

    A record that nobody could ask for has not expired; it takes a whole lease to.
    """
    electorate, latest_ns = elector.electorate, elector.lease_ns // 2
    seen = [
        witness.name
        for witness in electorate.witnesses.values()
        if witness.answered_at is not None and now - witness.answered_at <= latest_ns
    ]
    return electorate.voters.spare(seen) >= 0


def _renewed(elector: Elector, holder: Holder) -> Instant:
    """When a record that names this holder was last seen to change."""
    return max(w.standing_since for w in elector.electorate.witnesses.values() if w.names(holder))
