"""An external monitor that polls every node to detect two simultaneous leaders.

A positive response guarantees leadership for `remaining_ms`. Agents on one machine share a clock, so these
intervals must not overlap between nodes. A planned hand-over ends an interval early.
"""

import threading
from collections.abc import Iterable
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Self

from leader.base.clock import now_ns
from tests.support.agents import Node, term_of

MILLISECOND_NS = 1_000_000
PAUSE_S = 0.02
POLL_TIMEOUT_S = 1.0


@dataclass(frozen=True, slots=True, order=True)
class Claim:
    """One positive response: its arrival time, expiry, node and term."""

    since: int
    until: int
    node: str
    term: int


class LeaderMonitor:
    """A context manager that polls each node in a thread, and checks the responses on exit.

    `hands_over` ends a node's claims, because a response may predate a planned hand-over.
    """

    def __init__(self, nodes: Iterable[Node], election: str = "default") -> None:
        self._election = election
        self._ended = threading.Event()
        self._claims: list[Claim] = []
        self._handed_over: dict[tuple[str, int], int] = {}
        self.unknown = 0
        """The number of requests that got no response in time."""
        self._threads = [threading.Thread(target=self._ask, args=(node,), daemon=True) for node in nodes]

    def hands_over(self, node: Node) -> None:
        """Ignore the node's claims for its current term from now on.

        Query the node for that term, since it may lead without having been polled yet.
        """
        self._handed_over.setdefault((node.name, term_of(node, self._election)), now_ns())

    @property
    def claims(self) -> list[Claim]:
        """All claims so far, in order."""
        return sorted(self._claims)

    def leaders(self) -> list[str]:
        """Return the sequence of leaders, without consecutive duplicates."""
        names = [claim.node for claim in self.claims]
        return names[:1] + [after for before, after in pairwise(names) if before != after]

    def check(self) -> None:
        """Raise AssertionError if two nodes led at once or a term decreased."""
        claims = [cut for claim in self.claims if (cut := self._cut(claim))]
        ends: dict[str, int] = {}
        for claim in claims:
            for node, end in ends.items():
                assert node == claim.node or end <= claim.since, f"{node} and {claim.node} both led: {claim}"
            ends[claim.node] = max(claim.until, ends.get(claim.node, 0))
        for before, after in pairwise(claims):
            assert before.term <= after.term, f"the term fell: {before}, {after}"

    def _cut(self, claim: Claim) -> Claim | None:
        """Truncate a claim at its hand-over, or return None if it arrived after the hand-over began."""
        end = self._handed_over.get((claim.node, claim.term), claim.until)
        return replace(claim, until=min(claim.until, end)) if claim.since <= end else None

    def _ask(self, node: Node) -> None:
        while not self._ended.wait(PAUSE_S):
            asked = now_ns()
            answer = node.leadership(self._election, POLL_TIMEOUT_S)
            received = now_ns()
            if answer is None:
                self.unknown += 1
            elif answer.leader:
                until = asked + answer.remaining_ms * MILLISECOND_NS
                self._claims.append(Claim(received, max(received, until), node.name, answer.term))

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        self._ended.set()
        for thread in self._threads:
            thread.join()
        if kind is None:
            self.check()
