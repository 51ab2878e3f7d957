"""An elector's view of all instances and of the other nodes.

It computes when records can be taken, the node's rank delay, the next term, and whether claims are blocked.
The elector makes the decisions and sends the calls.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import islice

from leader.base.durations import DAY_MS, MILLISECOND_NS
from leader.election.rules.calls import (
    MAX_TERM,
    LeaseHolder,
    LeaseRecord,
    LeaseState,
    QuorumCompatibilityKey,
    run_id_of,
)
from leader.election.rules.events import (
    CandidateNode,
    Instant,
    LeaseClaimBlockReason,
    LeaseClaimsBlocked,
    LeaseReplyReceived,
)
from leader.election.rules.instance_tracker import QuorumConfigComparison, ServerLeaseTracker
from leader.election.rules.moved_server import may_have_moved
from leader.election.rules.quorum import JointQuorum, lower_median, majority
from leader.election.rules.successors import is_live, max_rank, rank_wait_ns, ranked_before

TEN_YEARS_MS = 10 * 366 * DAY_MS


class ElectionStateTracker:
    """Track the Redis servers, the other candidates and the highest term of one election."""

    def __init__(
        self, quorum: JointQuorum, configuration: QuorumCompatibilityKey, known_term: int, now: Instant
    ) -> None:
        self.configuration = configuration
        self.quorum = quorum
        self.lease_ns = configuration.held_lease_ms * MILLISECOND_NS
        self.watch_ms = configuration.watched_lease_ms
        self.trackers = {name: ServerLeaseTracker(name, due=now) for name in quorum.instances}
        self.candidates: tuple[CandidateNode, ...] = ()
        self.known_term = known_term
        self.conflicts: dict[str, Instant] = {}
        self._refusing: list[str] = []
        """The instances that store an incompatible configuration."""
        self._began = now
        self.first_seen: dict[tuple[str, str], Instant] = {}
        """When each incarnation of another node was first seen, and so began watching records."""
        self._released_at: dict[str, Instant] = {}
        """When each node was seen releasing the lease. Kept until that node registers again or leaves."""
        self._own_wall_ms = 0
        self._higher_ranked: dict[tuple[int, bool], list[CandidateNode]] = {}
        """Cache of the candidates that outrank this node, keyed by this node's priority and `ranks_last`."""

    # Updates.

    def record_reply(self, tracker: ServerLeaseTracker, reply: LeaseReplyReceived) -> None:
        """Record the quorum configuration that a Redis server reported, and this node's current Unix time."""
        self._own_wall_ms = reply.own_wall_ms
        tracker.configured_by = reply.configured_by
        before = tracker.configuration_match
        tracker.record_configuration(reply.configuration, self.configuration)
        if tracker.configuration_match is not before:
            self._refusing = self._instances_matching(
                QuorumConfigComparison.OLDER, QuorumConfigComparison.OTHER
            )

    def record_term(self, tracker: ServerLeaseTracker, record: LeaseRecord) -> None:
        """Update the highest known election term from a lease record, ignoring implausibly high terms.

        Term numbers are derived from the Unix time in milliseconds. A term is implausible if it corresponds
        to a time more than ten years from now (rule R2 in DESIGN.md).
        """
        term = max(record.term, record.holder.term if record.holder else 0)
        # One faulty server could otherwise raise the term to its maximum and end all elections (R2).
        tracker.plausible = term <= self.known_term or term <= self._highest_plausible_term()
        if tracker.plausible:
            self.known_term = max(self.known_term, term)

    def record_release(self, tracker: ServerLeaseTracker) -> None:
        """Remember who released the lease, if the record of this Redis server is a release."""
        record = tracker.record
        if record is not None and record.state is LeaseState.RELEASED and record.holder:
            self._released_at[record.holder.node] = tracker.unchanged_since

    def possibly_stopped(self) -> frozenset[str]:
        """Return the candidates that have not registered since they released the lease."""
        released_at = self._released_at
        return frozenset(
            c.node for c in self.candidates if c.node in released_at and c.seen_at <= released_at[c.node]
        )

    def _highest_plausible_term(self) -> int:
        return min(max(self._own_wall_ms, self._majority_ms()) + TEN_YEARS_MS, MAX_TERM - 1)

    def record_candidates(self, candidates: tuple[CandidateNode, ...], now: Instant) -> None:
        """Store the other candidates, and check that they reach the same Redis servers as this node.

        A server name that leads to different servers on different nodes is a conflict (DESIGN.md, R7).
        """
        self.candidates = candidates
        self._higher_ranked = {}
        self._released_at = {node: self._released_at[node] for node in self.possibly_stopped()}
        self.first_seen = {(c.node, c.incarnation): self._first_seen_at(c) for c in candidates}
        reported = {
            candidate.processes for candidate in candidates if now - candidate.seen_at < self.lease_ns
        }
        ambiguous = {
            name for processes in reported for name, process in processes if self._sees_another(name, process)
        }
        self.conflicts = {name: self.conflicts.get(name, now) for name in ambiguous}

    def _first_seen_at(self, candidate: CandidateNode) -> Instant:
        return self.first_seen.get((candidate.node, candidate.incarnation), candidate.seen_at)

    def _sees_another(self, name: str, process: str) -> bool:
        """Return whether the server name `name` leads this node and another to different Redis servers.

        `process` is the server ID that the other node reported. An unresponsive server does not count,
        because it may simply have restarted.
        """
        tracker = self.trackers.get(name)
        if tracker is None or tracker.unresponsive:
            return False
        return tracker.server != run_id_of(process)

    # The state of the election.

    def median_ms(self) -> int:
        """Return the median of the Unix times that the Redis servers have reported.

        While the server list is being changed, use the later of the old and new lists' medians.
        """
        return max(lower_median(self._clocks(names)) for names in self.quorum.lists)

    def _majority_ms(self) -> int:
        """Return the median Unix time of the Redis servers, or 0 until a majority has reported its time.

        Requiring a majority keeps a single wrong clock from deciding the result.
        """
        medians = [
            lower_median(clocks)
            for names in self.quorum.lists
            if len(clocks := self._clocks(names)) >= majority(len(names))
        ]
        return max(medians, default=0)

    def knows_clocks(self) -> bool:
        """Return whether a majority of the Redis servers has reported its time.

        Only then is their median time safe from a single wrong clock.
        """
        return (
            self.quorum.spare_votes(name for name, tracker in self.trackers.items() if tracker.wall_ms) >= 0
        )

    def _clocks(self, names: Iterable[str]) -> list[int]:
        return [wall_ms for name in names if (wall_ms := self.trackers[name].wall_ms)]

    def next_term(self) -> int:
        """Return the number for the next leadership term (rule R2 in DESIGN.md).

        It exceeds all known terms and is at least the Redis servers' median Unix time in milliseconds.
        """
        # The clocks keep terms growing even if every server has lost its data (R2).
        return max(self.known_term + 1, self.median_ms())

    def accepts_configuration(self, now: Instant) -> bool:
        """Return whether this node's quorum settings are consistent with those stored in Redis.

        Any one of these conditions is enough (rule R10 in DESIGN.md):

        - No Redis server stores conflicting settings.
        - A majority of the servers stores the same settings as this node.
        - The conflicting settings are only outdated, and the cluster has moved on. That is, a majority stores
          compatible settings, and no live node is more than one configuration version behind.

        A refusal persists while its server is unresponsive, until that server replies otherwise or the agent
        restarts. Otherwise one lost reply would let a misconfigured node claim through servers that have lost
        their data.

        The last condition lets a lagging server be updated. It does not help a node that is two steps behind,
        which meets newer generations. If no majority stores this step any more, the lagging server appears to
        protect a quorum that still has a leader, and an operator must decide.
        """
        if (
            not self._refusing
            or self.quorum.spare_votes(self._instances_matching(QuorumConfigComparison.OURS)) >= 0
        ):
            return True
        # Refusing servers may be guarding a quorum that still has a leader under other settings. Claiming
        # through the remaining servers could then elect a second leader (R10).
        came_further = self.quorum.has_any_majority(
            self._instances_matching(QuorumConfigComparison.OURS, QuorumConfigComparison.ADJACENT)
        )
        return (
            came_further
            and not self._instances_matching(QuorumConfigComparison.OTHER)
            and not self._sees_older_node(now)
        )

    def _sees_older_node(self, now: Instant) -> bool:
        oldest = self.configuration.generation - 1
        return any(0 < c.generation < oldest and now - c.seen_at < self.lease_ns for c in self.candidates)

    def _instances_matching(self, *matches: QuorumConfigComparison) -> list[str]:
        return [name for name, tracker in self.trackers.items() if tracker.configuration_match in matches]

    def ambiguous_instances(self, now: Instant) -> list[str]:
        """Return the Redis server names that lead to different servers on different nodes (DESIGN.md, R7).

        A name is reported once the mismatch has lasted one lease period, and this node then stops claiming.

        A server that started too recently to vote is ignored. If server C of three restarts every few
        seconds, nodes a and b see different run IDs behind its name, although there is only one C. Such a
        server is harmless, because it never runs long enough to vote. Reporting C would block elections on
        the healthy majority of A and B.

        A leader may later extend its lease to C, and rely on A and C. That is safe too: a rival that gets no
        vote from C needs a full majority of the other servers, here A and B, so the two majorities still
        share a server.
        """
        if not self.conflicts:
            return []
        lasting = [name for name, since in self.conflicts.items() if now - since >= self.lease_ns]
        return sorted(name for name in lasting if not self.trackers[name].is_new(self.watch_ms, now))

    def claim_block(self, now: Instant) -> LeaseClaimsBlocked | None:
        """Return the misconfiguration that bars this node from running for leader, if any."""
        if not self._refusing and not self.conflicts:
            return None
        if not self.accepts_configuration(now):
            refusing = self.trackers[self._refusing[0]]
            return LeaseClaimsBlocked(
                LeaseClaimBlockReason.OTHER_CONFIGURATION,
                refusing.name,
                refusing.configured_by,
                may_have_moved(self.quorum, self.configuration, refusing.stored_configuration),
            )
        ambiguous = self.ambiguous_instances(now)
        return LeaseClaimsBlocked(LeaseClaimBlockReason.TWO_SERVERS, ambiguous[0]) if ambiguous else None

    def takeable(self, now: Instant) -> list[ServerLeaseTracker]:
        """Return the responsive Redis servers on which the lease is free now (rule R1 in DESIGN.md)."""
        return [
            tracker
            for tracker in self.trackers.values()
            if not tracker.unresponsive and tracker.is_takeable(self.watch_ms, now)
        ]

    def may_open_by(self, moment: Instant) -> bool:
        """Return whether the lease is free on any Redis server by `moment`; cheaper than `opens_at`."""
        for tracker in self.trackers.values():
            takeable_at = tracker.takeable_at(self.watch_ms)
            if takeable_at is not None and takeable_at <= moment:
                return True
        return False

    def opens_at(self) -> Instant | None:
        """Return when the lease becomes free on a majority of Redis servers, or None if too few respond."""
        moments = {
            tracker.name: (tracker.server, at)
            for tracker in self.trackers.values()
            if not tracker.unresponsive and (at := tracker.takeable_at(self.watch_ms)) is not None
        }
        return self.quorum.majority_ready_at(moments)

    def round_trip_ns(self) -> int:
        """Return the highest current round-trip time among responsive Redis servers."""
        return max(
            (tracker.round_trip_ns for tracker in self.trackers.values() if not tracker.unresponsive),
            default=0,
        )

    def current_holder(self, now: Instant) -> LeaseHolder | None:
        """Return the lease holder according to a majority of the Redis servers, or None.

        Expired leases are ignored. While the server list is being changed, a majority of either the old or
        the new list is enough. If two holders qualify, the one with the higher term wins.
        """
        leading = [
            holder
            for holder, names in self._instances_by_holder(now).items()
            if self.quorum.has_any_majority(names)
        ]
        return max(leading, key=lambda holder: holder.term, default=None)

    def is_superseded(self, term: int) -> bool:
        """Return whether a majority of the Redis servers has granted the lease in a term above `term`.

        A lease that was released since then also counts.
        """
        if self.known_term <= term:
            return False  # the usual case, and a leader asks at every event
        # Only the holder's term counts. Agents copy a record's own term from any one server to all others.
        newer = {
            tracker.name: tracker.server
            for tracker in self.trackers.values()
            if tracker.record and tracker.record.holder and tracker.record.holder.term > term
        }
        # A failed claim or a hostile server can account for a minority. One list is enough, because a node
        # at an adjacent step of a quorum change is elected by that list alone.
        return self.quorum.has_majority_of_any_list(newer)

    def may_have_unseen_holder(self, now: Instant) -> bool:
        """Return whether a leader may exist unnoticed, with votes from Redis servers that do not respond."""
        silent = [tracker.name for tracker in self.trackers.values() if tracker.unresponsive]
        return any(
            self.quorum.has_any_majority([*silent, *names])
            for names in ([], *self._instances_by_holder(now).values())
        )

    def _instances_by_holder(self, now: Instant) -> dict[LeaseHolder, list[str]]:
        """Map each lease owner to the names of the Redis servers that store an unexpired lease for it."""
        named: dict[LeaseHolder, list[str]] = defaultdict(list)
        for tracker in self.trackers.values():
            if tracker.record and tracker.record.holder and tracker.is_held(now):
                named[tracker.record.holder].append(tracker.name)
        return named

    def successors(self) -> set[str]:
        """Return the nodes that the most recent leader named as its successor when releasing the lease."""
        released = [
            (record.holder.term, record.successor)
            for tracker in self.trackers.values()
            if (record := tracker.record) and record.state is LeaseState.RELEASED and record.holder
        ]
        newest = max((term for term, _ in released), default=0)
        return {successor for term, successor in released if successor and term == newest}

    def claim_delay_ns(
        self, election: str, node: str, priority: int, opens: Instant, *, ranks_last: bool = False
    ) -> int:
        """Return how long `node` must wait before claiming a free lease, so that better candidates go first.

        `opens` is the time at which the lease becomes free. If the last leader named `node` as its successor,
        there is no delay. Otherwise these delays add up:

        - A short delay for each live candidate that ranks higher.
        - A tenth of the lease duration if another node was named as the successor.
        - Another tenth if this node's cron cannot start jobs (`ranks_last`), so that a working node wins.
        - At cluster startup, up to one heartbeat interval for better candidates that started later.
        """
        successors = self.successors()
        if node in successors:
            return 0
        expired = [
            tracker.record for tracker in self.trackers.values() if tracker.is_takeable(self.watch_ms, opens)
        ]
        # The previous holder is dead or has stepped down, so waiting for it would only delay the failover.
        gone = {record.holder.node for record in expired if record and record.holder}
        if (priority, ranks_last) not in self._higher_ranked:
            self._higher_ranked[priority, ranks_last] = ranked_before(
                election, node, priority, self.candidates, ranks_last=ranks_last
            )
        before = self._higher_ranked[priority, ranks_last]

        def rivals() -> Iterator[CandidateNode]:
            live = (rival for rival in before if is_live(rival, opens, self.lease_ns))
            return (rival for rival in live if rival.node not in gone)

        round_trip_ns = self.round_trip_ns()
        rank = sum(1 for _ in islice(rivals(), max_rank(round_trip_ns)))
        wait = rank_wait_ns(rank, round_trip_ns, self.lease_ns)
        if ranks_last and not all(rival.ranks_last for rival in rivals()):
            wait += self.lease_ns // 10
        return wait + (self.lease_ns // 10 if successors else self._head_start_ns(rivals(), opens))

    def _head_start_ns(self, rivals: Iterable[CandidateNode], opens: Instant) -> int:
        """Return the extra delay before this node first tries to become leader at cluster startup.

        The delay lets higher-ranked nodes (`rivals`) win even if they started slightly later. Otherwise the
        first node to start would win every election. The delay is at most one heartbeat interval.
        A failover needs no delay, because all nodes have already waited a full lease period.
        """
        began, heartbeat_ns = opens - self.lease_ns, self.lease_ns // 3
        if not self._began <= began <= self._began + heartbeat_ns:
            return 0
        last = max((self._first_seen_at(rival) for rival in rivals if rival.sees_majority), default=began)
        return min(max(0, last - began), heartbeat_ns)
