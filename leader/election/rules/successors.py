"""Candidate ranking, claim backoff, successor selection and preemption.

These avoid stampedes and leaderless gaps; safety never depends on them. A named successor that does not claim
costs a tenth of a lease. Rendezvous hashing spreads elections over the nodes. A leader yields to a higher
priority only after that candidate has been continuously eligible for a delay, which doubles with each failed
preemption. See "Quick elections without stampedes" in DESIGN.md.

A preempted leader has no cooldown, unlike one that was asked to step down. Otherwise two nodes would have no
leader for a lease if the successor failed. A leader is preempted only after it has led for the delay too, so
that an operator's step-down is not undone at once.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import lru_cache
from hashlib import sha256

from leader.base.durations import MILLISECOND_NS
from leader.base.immutable import immutable
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.events import CandidateNode, Instant

MIN_STEP_NS = 10 * MILLISECOND_NS
MAX_RANK_WAIT_NS = 1000 * MILLISECOND_NS


@lru_cache(maxsize=4096)
def rank_key(election: str, node: str, priority: int, *, ranks_last: bool = False) -> tuple[bool, int, bytes]:
    """Return the key that sorts candidates for leader, best first.

    Nodes that their hand-over policy ranks last come last. Otherwise the higher priority wins, and a
    hash of the election and node names breaks ties.
    """
    return (ranks_last, -priority, sha256(f"{election}\0{node}".encode()).digest())


def _candidate_key(election: str, candidate: CandidateNode) -> tuple[bool, int, bytes]:
    return rank_key(election, candidate.node, candidate.priority, ranks_last=candidate.ranks_last)


def is_live(candidate: CandidateNode, now: Instant, lease_ns: int) -> bool:
    """Return whether a node is eligible to lead and was seen alive within the last lease period."""
    return candidate.contends and candidate.priority > 0 and now - candidate.seen_at < lease_ns


def live_candidates(candidates: Iterable[CandidateNode], now: Instant, lease_ns: int) -> list[CandidateNode]:
    """Return the nodes that are eligible to lead and were seen alive within the last lease period."""
    return [candidate for candidate in candidates if is_live(candidate, now, lease_ns)]


def ranked_before(
    election: str, node: str, priority: int, rivals: Iterable[CandidateNode], *, ranks_last: bool = False
) -> list[CandidateNode]:
    """Return the nodes in `rivals` that are better candidates for leader than `node`.

    `priority` and `ranks_last` are those of `node`.
    """
    mine = rank_key(election, node, priority, ranks_last=ranks_last)
    return [rival for rival in rivals if _candidate_key(election, rival) < mine]


def best_candidate(election: str, rivals: Iterable[CandidateNode]) -> str | None:
    """Return the name of the best candidate for leader among `rivals`, or None.

    Only nodes that can reach a majority of the Redis servers are considered.
    """
    eligible = [rival for rival in rivals if rival.sees_majority]
    if not eligible:
        return None
    return min(eligible, key=lambda rival: _candidate_key(election, rival)).node


def step_ns(round_trip_ns: int) -> int:
    """Return the delay between successive candidates' requests for a free lease.

    The delay gives the better candidate a head start. It is four Redis round trips, and at least 10 ms.
    """
    return max(4 * round_trip_ns, MIN_STEP_NS)


def rank_wait_ns(rank: int, round_trip_ns: int, lease_ns: int) -> int:
    """Return how long a node waits before requesting a free lease, given `rank` better candidates."""
    return min(MAX_RANK_WAIT_NS, lease_ns // 10, rank * step_ns(round_trip_ns))


def max_rank(round_trip_ns: int) -> int:
    """Return the candidate rank at which the delay before trying to become leader stops growing.

    A node waits a little longer for each candidate that ranks above it, up to `MAX_RANK_WAIT_NS`. Callers
    can therefore stop counting higher-ranked candidates at this number.
    """
    return MAX_RANK_WAIT_NS // step_ns(round_trip_ns) + 1


def max_backoff_ns(failures: int, round_trip_ns: int, lease_ns: int) -> int:
    """Return the upper bound of the random backoff after consecutive failed lease claims."""
    return min((1 << min(failures, 16)) * step_ns(round_trip_ns), lease_ns // 2)


@immutable
class SuccessorChoice:
    """The successor for a step-down or, if `node` is empty, the reason why there is none."""

    node: str
    refusal: str = ""


@immutable
class SuccessorSelector:
    """Choose a leader's successor from a snapshot of the other nodes."""

    election: str
    node: str
    candidates: tuple[CandidateNode, ...]
    first_seen: Mapping[tuple[str, str], Instant]
    """When each incarnation of a node was first seen."""
    now: Instant
    lease_ns: int
    unsuitable: frozenset[str] = frozenset()
    """The nodes that the hand-over policy advises against."""
    possibly_stopped: frozenset[str] = frozenset()
    """The nodes that have not registered since they released the lease."""

    def best(self) -> SuccessorChoice:
        """Choose the best-ranked eligible node, preferring those that could lead immediately."""
        node = best_candidate(self.election, self.ready(self.lease_ns) or self._eligible())
        return (
            SuccessorChoice(node)
            if node
            else SuccessorChoice("", _describe_no_successor(map(self.ineligibility_reason, self.candidates)))
        )

    def ready(self, watch_ns: int) -> list[CandidateNode]:
        """Return the eligible nodes that could take over now, having run for at least `watch_ns`.

        Leave out the nodes that are draining or waiting to restart. If all of them are, return only those
        whose names sort after this node's. This makes the nodes restart in order of name.
        """
        ready = [
            candidate
            for candidate in self._eligible()
            if self.now - self.first_seen[candidate.node, candidate.incarnation] >= watch_ns
        ]
        return [other for other in ready if not other.leaves] or [
            other for other in ready if other.node > self.node
        ]

    def _eligible(self) -> list[CandidateNode]:
        """Return the nodes that can lead.

        Those that rank last, are unsuitable, may have stopped or are copies are a last resort.
        """
        eligible = [candidate for candidate in self.candidates if not self.ineligibility_reason(candidate)]
        preferred = [candidate for candidate in eligible if not candidate.ranks_last] or eligible
        suitable = [
            candidate for candidate in preferred if candidate.node not in self.unsuitable
        ] or preferred
        # The list of nodes is read once per heartbeat, and a release does not say whether its agent exits.
        # Suppose that a stops and hands over to b, and b stops a second later. The list on b still shows a
        # as eligible. If b named a, then c would wait a tenth of the lease for a node that has gone.
        # But a may only have stepped down, so it remains the choice if every other node is about to leave.
        running = [candidate for candidate in suitable if candidate.node not in self.possibly_stopped]
        running = running if any(not candidate.leaves for candidate in running) else suitable
        # A copy's low priority is not enough. After a rolling restart, no other node may be `ready` yet.
        originals = [candidate for candidate in running if not candidate.is_copy]
        return originals if any(not candidate.leaves for candidate in originals) else running

    def named(self, node: str) -> SuccessorChoice:
        """Select `node` as the next leader, or return the reason why it cannot take over."""
        candidate = next((other for other in self.candidates if other.node == node), None)
        if candidate is None:
            known = ", ".join(sorted(other.node for other in self.candidates)) or "none"
            return SuccessorChoice(
                "", f"no other node of {self.election} is called {node}: the others are {known}"
            )
        reason = self.ineligibility_reason(candidate)
        return SuccessorChoice("", reason) if reason else SuccessorChoice(node)

    def ineligibility_reason(self, candidate: CandidateNode) -> str:
        """Return the first reason why a candidate cannot lead, or "" if it can."""
        node, unseen_ns = candidate.node, self.now - candidate.seen_at
        if unseen_ns >= self.lease_ns:
            return f"{node} was last seen {unseen_ns / 1e9:.0f} s ago"
        if candidate.priority <= 0:
            return f"{node} only observes: its priority is 0"
        if not candidate.contends:
            return _describe_ineligible(candidate)
        if not candidate.sees_majority:
            return f"{node} cannot reach a majority of the Redis servers"
        return ""


def _describe_ineligible(candidate: CandidateNode) -> str:
    node, detail = candidate.node, f": {candidate.reason}" if candidate.reason else ""
    if candidate.paused:
        return f"{node} is paused{detail}"
    if not candidate.fit:
        return f"{node} is unhealthy{detail}"
    return f"{node} is not eligible to lead: `leader status` there says why"


def _describe_no_successor(obstacles: Iterable[str]) -> str:
    reasons = "; ".join(sorted(obstacles))
    return f"no other node is able to lead: {reasons}" if reasons else "there is no other node"


MAX_DOUBLINGS = 10
"""The backoff limit: about eight hours for an initial delay of three ten-second leases."""


@immutable
class EligibilityStreak:
    """The period during which a node has been eligible to lead without interruption or restart."""

    incarnation: str
    since: Instant
    seen_at: Instant


@immutable
class PreemptionAttempt:
    """A leadership hand-over to a higher-priority node whose outcome is not yet known.

    `term` is the election term that this node gave up. `held_term` is the latest term in which the successor
    was seen leading, and `held_since` is when that was first observed.
    """

    successor: str
    term: int
    began: Instant
    held_term: int = 0
    held_since: Instant = 0


class PreemptionPolicy:
    """Decide when a leader should hand over to a higher-priority candidate."""

    def __init__(self, election: str, priority: int, delay_ms: int, lease_ns: int) -> None:
        self._election = election
        self._priority = priority
        self._delay_ns = delay_ms * MILLISECOND_NS
        self._lease_ns = lease_ns
        self._streaks: dict[str, EligibilityStreak] = {}
        self._failures = 0
        self._attempt: PreemptionAttempt | None = None

    @property
    def current_delay_ns(self) -> int:
        """The delay before handing leadership to a higher-priority node; it doubles after each failure.

        The other node must have been eligible for this long, and this node must have led for this long.
        """
        return self._delay_ns << min(self._failures, MAX_DOUBLINGS)

    @property
    def is_backing_off(self) -> bool:
        """Whether the last hand-over to a higher-priority node failed, so that the next one is delayed."""
        return self._failures > 0

    @property
    def has_pending_attempt(self) -> bool:
        """Whether the outcome of the last hand-over to a higher-priority node is still unknown."""
        return self._attempt is not None

    def update_candidates(self, candidates: Iterable[CandidateNode], now: Instant) -> None:
        """Track how long each higher-priority node has been continuously eligible to lead.

        That duration is reset if the node is missing from `candidates` or was not seen for one lease period.
        """
        self._streaks = {c.node: self._streak(c, now) for c in self._better(candidates, now)}

    def _better(self, candidates: Iterable[CandidateNode], now: Instant) -> list[CandidateNode]:
        alive = live_candidates(candidates, now, self._lease_ns)
        staying = (c for c in alive if not c.leaves)
        return [c for c in staying if c.sees_majority and c.priority > self._priority and not c.ranks_last]

    def _streak(self, candidate: CandidateNode, now: Instant) -> EligibilityStreak:
        known = self._streaks.get(candidate.node)
        continues = (
            known is not None
            and known.incarnation == candidate.incarnation
            and candidate.seen_at - known.seen_at < self._lease_ns
        )
        since = known.since if known is not None and continues else now
        return EligibilityStreak(candidate.incarnation, since, candidate.seen_at)

    def choose(self, candidates: Iterable[CandidateNode], led_since: Instant, now: Instant) -> str | None:
        """Return the higher-priority node that should take over leadership now, or None.

        `led_since` is when this node became the leader. The caller must first pass the same `candidates` to
        `update_candidates`.
        """
        if not self._streaks or now - led_since < self.current_delay_ns:
            return None
        # An older registration of the previous leader does not yet show why that node handed over.
        return self.best_stable((c for c in candidates if c.seen_at >= led_since), now)

    def best_stable(self, candidates: Iterable[CandidateNode], now: Instant) -> str | None:
        """Return the best higher-priority node that has been eligible for `current_delay_ns`, if any."""
        stable = [c for c in self._better(candidates, now) if self._is_stable(c.node, now)]
        return best_candidate(self._election, stable)

    def _is_stable(self, node: str, now: Instant) -> bool:
        return now - self._streaks[node].since >= self.current_delay_ns

    def begin_attempt(self, successor: str, term: int, now: Instant) -> None:
        """Record that the leader of `term` is handing over to `successor`."""
        self._attempt = PreemptionAttempt(successor, term, now)

    def evaluate_attempt(self, holder: LeaseHolder | None, now: Instant) -> None:
        """Update the retry backoff from the result of the last handover to a higher-priority node.

        The backoff grows if the new lease `holder` is not the intended successor. It is reset once the
        successor has led for a full lease period and the handover is at least `current_delay_ns` old. That
        wait is needed because Redis can briefly show a lease holder that never learned that it won.
        """
        attempt = self._attempt
        if attempt is None or holder is None or holder.term <= attempt.term:
            return
        if holder.node != attempt.successor:
            self._failures += 1
            self._attempt = None
        elif holder.term != attempt.held_term:
            self._attempt = replace(attempt, held_term=holder.term, held_since=now)
        elif now - attempt.began >= self.current_delay_ns and now - attempt.held_since >= self._lease_ns:
            self._failures = 0
            self._attempt = None
