"""The interface through which another feature influences which node leads.

A policy can rank this node last, advise against a successor, and ask this node to hand over. It cannot make a
node lead or bar it from leading, and its hand-over follows rule R4 like any other. So safety never depends on
a policy. `leader/jobs/cron_failover/policy.py` implements one.
"""

from typing import Protocol

from leader.base.immutable import immutable
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.events import CandidateNode, HandoverPolicyEvent, Instant


@immutable
class HandoverProposal:
    """A policy's request that this leader hand over to `successor`. `reason` is shown to the operator."""

    successor: str
    reason: str


class HandoverPolicy(Protocol):
    """A pure state machine that ranks this node in one election and proposes hand-overs."""

    def ranks_last(self, now: Instant) -> bool:
        """Return whether this node is the last choice for leader."""

    def unsuitable_successors(self) -> frozenset[str]:
        """Return the nodes that must not preempt this one, and that are its last choice as a successor."""

    def on_registry(
        self, candidates: tuple[CandidateNode, ...], holder: LeaseHolder | None, now: Instant
    ) -> None:
        """Record the other nodes, and the current lease holder if one is known."""

    def on_event(
        self, event: HandoverPolicyEvent, term: int, led_since: Instant, now: Instant
    ) -> HandoverProposal | None:
        """Process one of the policy's own events, and return the hand-over that is due, if any.

        This node has led `term` since `led_since`. `term` is 0 if it does not lead.
        """
