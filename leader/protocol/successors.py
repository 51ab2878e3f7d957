"""Candidate ranking, claim backoff, successor selection and preemption.

These avoid stampedes and leaderless gaps; safety never depends on them. A named successor that does not claim
costs a tenth of a lease. Rendezvous hashing spreads elections over the nodes. A leader yields to a higher
priority only after that candidate has been continuously eligible for a delay, which doubles with each failed
preemption. See "Quick elections without stampedes" in DESIGN.md.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from hashlib import sha256

from leader.protocol.calls import Holder
from leader.protocol.events import NS_PER_MS, Candidate, Instant

SHORTEST_STEP_NS = 10 * NS_PER_MS
LONGEST_WAIT_NS = 1000 * NS_PER_MS


@lru_cache(maxsize=4096)
def rank_key(election: str, node: str, priority: int) -> tuple[int, bytes]:
    """Return a candidate's sort key: priority first, then a hash of election and node."""
    return (-priority, sha256(f"{election}\0{node}".encode()).digest())


def is_live(candidate: Candidate, now: Instant, lease_ns: int) -> bool:
    """Return whether a candidate is eligible and was seen within one lease."""
    return candidate.contends and candidate.priority > 0 and now - candidate.seen_at < lease_ns


def live(candidates: Iterable[Candidate], now: Instant, lease_ns: int) -> list[Candidate]:
    """Return the candidates that are eligible and were seen within one lease."""
    return [candidate for candidate in candidates if is_live(candidate, now, lease_ns)]


def ranked_before(election: str, node: str, priority: int, rivals: Iterable[Candidate]) -> list[Candidate]:
    """Return the rivals that outrank this node; their number is its rank."""
    mine = rank_key(election, node, priority)
    return [rival for rival in rivals if rank_key(election, rival.node, rival.priority) < mine]


def best(election: str, rivals: Iterable[Candidate]) -> str | None:
    """Return the name of the best-ranked rival that reaches a majority, if any."""
    able = [rival for rival in rivals if rival.sees_majority]
    if not able:
        return None
    return min(able, key=lambda rival: rank_key(election, rival.node, rival.priority)).node


def step_ns(round_trip_ns: int) -> int:
    """Return the claim delay per rank: four round trips, at least 10 ms."""
    return max(4 * round_trip_ns, SHORTEST_STEP_NS)


def rank_wait_ns(place: int, round_trip_ns: int, lease_ns: int) -> int:
    """Return how long the candidate of this rank waits once an election is open."""
    return min(LONGEST_WAIT_NS, lease_ns // 10, place * step_ns(round_trip_ns))


def last_place(round_trip_ns: int) -> int:
    """Return the rank beyond which the claim delay stops growing."""
    return LONGEST_WAIT_NS // step_ns(round_trip_ns) + 1


def longest_back_off_ns(failures: int, round_trip_ns: int, lease_ns: int) -> int:
    """Return the upper bound of the random backoff after consecutive failed claims."""
    return min((1 << min(failures, 16)) * step_ns(round_trip_ns), lease_ns // 2)


@dataclass(frozen=True, slots=True)
class Heir:
    """The successor for a step-down or, if `node` is empty, the reason why there is none."""

    node: str
    refusal: str = ""


@dataclass(frozen=True, slots=True)
class Others:
    """Choose a leader's successor from a snapshot of the other nodes."""

    election: str
    node: str
    candidates: tuple[Candidate, ...]
    met: Mapping[tuple[str, str], Instant]
    """When each incarnation of a node was first seen."""
    now: Instant
    lease_ns: int

    def best(self) -> Heir:
        """Choose the best-ranked eligible node, preferring those that could lead immediately."""
        able = [candidate for candidate in self.candidates if not self.obstacle(candidate)]
        node = best(self.election, self.ready(self.lease_ns) or able)
        return Heir(node) if node else Heir("", _nobody(map(self.obstacle, self.candidates)))

    def ready(self, watch_ns: int) -> list[Candidate]:
        """Return the eligible nodes that have watched records for `watch_ns` and could lead now.

        Nodes about to restart are excluded, unless all are; then they restart in order of name.
        """
        ready = [
            candidate
            for candidate in self.candidates
            if not self.obstacle(candidate)
            and self.now - self.met[candidate.node, candidate.incarnation] >= watch_ns
        ]
        return [one for one in ready if not one.leaves] or [one for one in ready if one.node > self.node]

    def named(self, node: str) -> Heir:
        """Choose the given node, or explain why it cannot lead."""
        candidate = next((other for other in self.candidates if other.node == node), None)
        if candidate is None:
            known = ", ".join(sorted(other.node for other in self.candidates)) or "none"
            return Heir("", f"no other node of {self.election} is called {node}: the others are {known}")
        obstacle = self.obstacle(candidate)
        return Heir("", obstacle) if obstacle else Heir(node)

    def obstacle(self, candidate: Candidate) -> str:
        """Return the first reason why a candidate cannot lead, or "" if it can."""
        node, unseen_ns = candidate.node, self.now - candidate.seen_at
        if unseen_ns >= self.lease_ns:
            return f"{node} was last seen {unseen_ns / 1e9:.0f} s ago"
        if candidate.priority <= 0:
            return f"{node} only observes: its priority is 0"
        if not candidate.contends:
            return _why_it_does_not_contend(candidate)
        if not candidate.sees_majority:
            return f"{node} cannot reach a majority of the Redis servers"
        return ""


def _why_it_does_not_contend(candidate: Candidate) -> str:
    node, why = candidate.node, f": {candidate.reason}" if candidate.reason else ""
    if candidate.paused:
        return f"{node} is paused{why}"
    if not candidate.fit:
        return f"{node} is unhealthy{why}"
    return f"{node} is not eligible to lead: `leader status` there says why"


def _nobody(obstacles: Iterable[str]) -> str:
    reasons = "; ".join(sorted(obstacles))
    return f"no other node is able to lead: {reasons}" if reasons else "there is no other node"


MOST_DOUBLINGS = 10
"""With three leases of ten seconds: about eight hours."""


@dataclass(frozen=True, slots=True)
class Streak:
    """The period during which one incarnation of a node has been continuously eligible to lead."""

    incarnation: str
    since: Instant
    seen_at: Instant


@dataclass(frozen=True, slots=True)
class Trial:
    """A hand-over to a higher-priority node whose outcome is not yet known.

    `term` was given up; `held_term` is the successor's latest term, held since `held_since`.
    """

    successor: str
    term: int
    began: Instant
    held_term: int = 0
    held_since: Instant = 0


class Preference:
    """Decide when a leader should hand over to a higher-priority candidate."""

    def __init__(self, election: str, priority: int, delay_ms: int, lease_ns: int) -> None:
        self._election = election
        self._priority = priority
        self._delay_ns = delay_ms * NS_PER_MS
        self._lease_ns = lease_ns
        self._streaks: dict[str, Streak] = {}
        self._failures = 0
        self._trial: Trial | None = None

    @property
    def pause_ns(self) -> int:
        """How long a candidate must be eligible, and this node must lead, before a preemption."""
        return self._delay_ns << min(self._failures, MOST_DOUBLINGS)

    @property
    def is_tried_out(self) -> bool:
        """Whether the outcome of a preemption is still unknown."""
        return self._trial is not None

    def learn(self, candidates: Iterable[Candidate], now: Instant) -> None:
        """Update the eligibility streaks; a node that is absent or unseen for a lease starts over."""
        self._streaks = {c.node: self._streak(c, now) for c in self._better(candidates, now)}

    def _better(self, candidates: Iterable[Candidate], now: Instant) -> list[Candidate]:
        there = live(candidates, now, self._lease_ns)
        return [c for c in there if c.sees_majority and c.priority > self._priority]

    def _streak(self, candidate: Candidate, now: Instant) -> Streak:
        known = self._streaks.get(candidate.node)
        goes_on = (
            known is not None
            and known.incarnation == candidate.incarnation
            and candidate.seen_at - known.seen_at < self._lease_ns
        )
        since = known.since if known is not None and goes_on else now
        return Streak(candidate.incarnation, since, candidate.seen_at)

    def choose(self, candidates: Iterable[Candidate], led_since: Instant, now: Instant) -> str | None:
        """Return the node to hand over to now, if any, given the candidates of the last update."""
        if not self._streaks or now - led_since < self.pause_ns:
            return None
        stable = [c for c in self._better(candidates, now) if self._is_stable(c.node, now)]
        return best(self._election, stable)

    def _is_stable(self, node: str, now: Instant) -> bool:
        return now - self._streaks[node].since >= self.pause_ns

    def try_out(self, successor: str, term: int, now: Instant) -> None:
        """Record that the leader of `term` is handing over to `successor`."""
        self._trial = Trial(successor, term, now)

    def judge(self, holder: Holder | None, now: Instant) -> None:
        """Resolve a preemption: success if the successor leads after the delay, failure if another led.

        Records may briefly name a successor that never learned of its grants. Only a real leader renews them
        beyond one lease.
        """
        trial = self._trial
        if trial is None or holder is None or holder.term <= trial.term:
            return
        if holder.node != trial.successor:
            self._failures += 1
            self._trial = None
        elif holder.term != trial.held_term:
            self._trial = replace(trial, held_term=holder.term, held_since=now)
        elif now - trial.began >= self.pause_ns and now - trial.held_since >= self._lease_ns:
            self._failures = 0
            self._trial = None
