"""An elector's view of all instances and of the other nodes.

It computes when records can be taken, the node's rank delay, the next term, and whether claims are blocked.
The elector makes the decisions and sends the calls.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import islice

from leader.protocol.calls import LARGEST_TERM, Configuration, Holder, Record, State, server_of
from leader.protocol.events import NS_PER_MS, Bar, Barred, Candidate, Instant, Replied
from leader.protocol.instance_tracker import KeptConfiguration, Witness
from leader.protocol.quorum import Voters, lower_median, majority
from leader.protocol.successors import is_live, last_place, rank_wait_ns, ranked_before

TEN_YEARS_MS = 10 * 366 * 24 * 3600 * 1000


class Electorate:
    """Track the Redis instances, the other candidates and the highest term of one election."""

    def __init__(self, voters: Voters, configuration: Configuration, known_term: int, now: Instant) -> None:
        self.configuration = configuration
        self.voters = voters
        self.lease_ns = configuration.held_lease_ms * NS_PER_MS
        self.watch_ms = configuration.watched_lease_ms
        self.witnesses = {name: Witness(name, due=now) for name in voters.instances}
        self.candidates: tuple[Candidate, ...] = ()
        self.known_term = known_term
        self.conflicts: dict[str, Instant] = {}
        self._refusing: list[str] = []
        """The instances that store an incompatible configuration."""
        self._began = now
        self.met: dict[tuple[str, str], Instant] = {}
        """When each incarnation of another node was first seen, and so began watching records."""
        self._own_wall_ms = 0
        self._before: dict[int, list[Candidate]] = {}
        """Cache of the candidates that outrank this node, keyed by this node's priority."""

    # Updates.

    def learn_reply(self, witness: Witness, reply: Replied) -> None:
        """Record the stored configuration and the local wall time from an instance's newest reply."""
        self._own_wall_ms = reply.own_wall_ms
        witness.configured_by = reply.configured_by
        before = witness.kept
        witness.keeps(reply.configuration, self.configuration)
        if witness.kept is not before:
            self._refusing = self._keeping(KeptConfiguration.OLDER, KeptConfiguration.OTHER)

    def learn_term(self, witness: Witness, record: Record) -> None:
        """Track the highest term, ignoring one that is ten years ahead of the clocks (rule R2)."""
        term = max(record.term, record.holder.term if record.holder else 0)
        witness.believed = term <= self.known_term or term <= self._highest_plausible_term()
        if witness.believed:
            self.known_term = max(self.known_term, term)

    def _highest_plausible_term(self) -> int:
        return min(max(self._own_wall_ms, self._majority_ms()) + TEN_YEARS_MS, LARGEST_TERM - 1)

    def learn_candidates(self, candidates: tuple[Candidate, ...], now: Instant) -> None:
        """Store the registry and detect instance names that lead to different servers (rule R7)."""
        self.candidates = candidates
        self._before = {}
        self.met = {(c.node, c.incarnation): self._met_at(c) for c in candidates}
        said = {candidate.processes for candidate in candidates if now - candidate.seen_at < self.lease_ns}
        contested = {
            name for processes in said for name, process in processes if self._sees_another(name, process)
        }
        self.conflicts = {name: self.conflicts.get(name, now) for name in contested}

    def _met_at(self, candidate: Candidate) -> Instant:
        return self.met.get((candidate.node, candidate.incarnation), candidate.seen_at)

    def _sees_another(self, name: str, process: str) -> bool:
        """Return whether another server now replies under this name; a silent one may have restarted."""
        witness = self.witnesses.get(name)
        return witness is not None and not witness.silent and witness.server != server_of(process)

    # The state of the election.

    def median_ms(self) -> int:
        """Return the lower median of the instances' wall clocks; with two lists, the later median."""
        return max(lower_median(self._clocks(names)) for names in self.voters.lists)

    def _majority_ms(self) -> int:
        """Return the median clock once a majority has replied, else 0, so that one liar cannot set it."""
        medians = [
            lower_median(clocks)
            for names in self.voters.lists
            if len(clocks := self._clocks(names)) >= majority(len(names))
        ]
        return max(medians, default=0)

    def knows_clocks(self) -> bool:
        """Return whether a majority of every list has reported its clock, to outvote a wrong one."""
        return self.voters.spare(name for name, witness in self.witnesses.items() if witness.wall_ms) >= 0

    def _clocks(self, names: Iterable[str]) -> list[int]:
        return [wall_ms for name in names if (wall_ms := self.witnesses[name].wall_ms)]

    def next_term(self) -> int:
        """Return the next term to claim: above all known terms and near the clocks (rule R2)."""
        return max(self.known_term + 1, self.median_ms())

    def accepts_us(self, now: Instant) -> bool:
        """Return whether no instance refuses this configuration, or a majority stores it (rule R10).

        An instance with an older generation merely lags, if a majority of some list has moved on and no live
        node still runs such a generation.
        """
        if not self._refusing or self.voters.spare(self._keeping(KeptConfiguration.OURS)) >= 0:
            return True
        came_further = self.voters.may_agree(self._keeping(KeptConfiguration.OURS, KeptConfiguration.BESIDE))
        return came_further and not self._keeping(KeptConfiguration.OTHER) and not self._sees_older_node(now)

    def _sees_older_node(self, now: Instant) -> bool:
        oldest = self.configuration.generation - 1
        return any(0 < c.generation < oldest and now - c.seen_at < self.lease_ns for c in self.candidates)

    def _keeping(self, *kept: KeptConfiguration) -> list[str]:
        return [name for name, witness in self.witnesses.items() if witness.kept in kept]

    def contested(self, now: Instant) -> list[str]:
        """Return voting instance names that have led to two live servers for a lease (rule R7).

        A server in a restart loop also looks different to each agent, but never gets a vote.
        """
        if not self.conflicts:
            return []
        lasting = [name for name, since in self.conflicts.items() if now - since >= self.lease_ns]
        return sorted(name for name in lasting if not self.witnesses[name].is_new(self.watch_ms, now))

    def bar(self, now: Instant) -> Barred | None:
        """Return the condition that blocks this node's claims, if any."""
        if not self.accepts_us(now):
            refusing = self.witnesses[self._refusing[0]]
            return Barred(Bar.OTHER_CONFIGURATION, refusing.name, refusing.configured_by)
        contested = self.contested(now)
        return Barred(Bar.TWO_SERVERS, contested[0]) if contested else None

    def takeable(self, now: Instant) -> list[Witness]:
        """Return the responsive instances whose record may be taken now (rule R1)."""
        return [w for w in self.witnesses.values() if not w.silent and w.is_takeable(self.watch_ms, now)]

    def opens_at(self) -> Instant | None:
        """Return when a majority of records may be taken, or None if too few reply (rule R2)."""
        moments = {
            witness.name: (witness.server, at)
            for witness in self.witnesses.values()
            if not witness.silent and (at := witness.takeable_at(self.watch_ms)) is not None
        }
        return self.voters.opening(moments)

    def round_trip_ns(self) -> int:
        """Return the highest current round-trip time among responsive instances."""
        return max(
            (witness.round_trip_ns for witness in self.witnesses.values() if not witness.silent), default=0
        )

    def standing_holder(self, now: Instant) -> Holder | None:
        """Return the holder that a majority of the last seen records names, if any.

        Records unchanged for longer than their lease are ignored. During a quorum change, a majority of one
        list suffices for a holder of an adjacent step; if two qualify, the newer wins.
        """
        leading = [holder for holder, names in self._named(now).items() if self.voters.may_agree(names)]
        return max(leading, key=lambda holder: holder.term, default=None)

    def may_hide_holder(self, now: Instant) -> bool:
        """Return whether unresponsive instances could complete a majority for some holder."""
        silent = [witness.name for witness in self.witnesses.values() if witness.silent]
        return any(self.voters.may_agree([*silent, *names]) for names in ([], *self._named(now).values()))

    def _named(self, now: Instant) -> dict[Holder, list[str]]:
        """Group the instances with unexpired records by holder."""
        named: dict[Holder, list[str]] = defaultdict(list)
        for witness in self.witnesses.values():
            if witness.record and witness.record.holder and witness.is_held(now):
                named[witness.record.holder].append(witness.name)
        return named

    def successors(self) -> set[str]:
        """Return the successors named by the newest release, ignoring stale older releases."""
        released = [
            (record.holder.term, record.successor)
            for witness in self.witnesses.values()
            if (record := witness.record) and record.state is State.RELEASED and record.holder
        ]
        newest = max((term for term, _ in released), default=0)
        return {successor for term, successor in released if successor and term == newest}

    def courtesy_ns(self, election: str, node: str, priority: int, opens: Instant) -> int:
        """Return the delay before claiming: a step per better rank, plus 0.1 lease for a successor."""
        successors = self.successors()
        if node in successors:
            return 0
        over = [w.record for w in self.witnesses.values() if w.is_takeable(self.watch_ms, opens)]
        gone = {record.holder.node for record in over if record and record.holder}
        if priority not in self._before:
            self._before[priority] = ranked_before(election, node, priority, self.candidates)
        before = self._before[priority]

        def rivals() -> Iterator[Candidate]:
            live = (rival for rival in before if is_live(rival, opens, self.lease_ns))
            return (rival for rival in live if rival.node not in gone)

        round_trip_ns = self.round_trip_ns()
        place = sum(1 for _ in islice(rivals(), last_place(round_trip_ns)))
        wait = rank_wait_ns(place, round_trip_ns, self.lease_ns)
        return wait + (self.lease_ns // 10 if successors else self._head_start_ns(rivals(), opens))

    def _head_start_ns(self, rivals: Iterable[Candidate], opens: Instant) -> int:
        """Return the extra wait for better-ranked nodes that started later, at most one heartbeat.

        It applies only if no record has changed since startup, as in a cold start, where the first node would
        otherwise win every election. A failover has already waited a full lease.
        """
        began, beat_ns = opens - self.lease_ns, self.lease_ns // 3
        if not self._began <= began <= self._began + beat_ns:
            return 0
        last = max((self._met_at(rival) for rival in rivals if rival.sees_majority), default=began)
        return min(max(0, last - began), beat_ns)
