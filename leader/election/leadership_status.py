"""The answer to "does this node lead?", computed for each request (rule R6 in DESIGN.md)."""

from collections.abc import Iterable
from typing import assert_never

from leader.base.durations import MILLISECOND_NS
from leader.base.sentence import Sentence
from leader.base.snapshot import NO_MAJORITY_SEEN, LeadershipStatus
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.elector import Elector
from leader.election.rules.events import Instant, LeaseClaimBlockReason, LeaseClaimsBlocked
from leader.election.rules.moved_server import MOVED_SERVER


def leadership(elector: Elector, now: Instant) -> LeadershipStatus:
    """Return whether this node leads and for how long that is guaranteed (rule R6 in DESIGN.md)."""
    # Rounded down, so that the answer never promises time beyond the deadline.
    remaining_ms = elector.remaining_ns(now) // MILLISECOND_NS
    tenure = elector.tenure if remaining_ms > 0 else None
    holder = tenure.holder if tenure else elector.election_state.current_holder(now)
    is_unknown = holder is None and elector.election_state.may_have_unseen_holder(now)
    return LeadershipStatus(
        election=elector.settings.election,
        node=elector.settings.node,
        leader=tenure is not None,
        term=holder.term if holder else 0,
        holder=holder.node if holder else "",
        remaining_ms=remaining_ms,
        unknown=NO_MAJORITY_SEEN if is_unknown else "",
    )


def describe_conflict(barred: LeaseClaimsBlocked, cluster: str) -> str:
    """Describe the configuration conflict that keeps this node from becoming leader, and its fix."""
    match barred.reason:
        case LeaseClaimBlockReason.OTHER_CONFIGURATION if barred.may_have_moved:
            return Sentence(
                t"Redis server {barred.instance:server} has a different server list, written by node "
                t"{barred.node:node}: {moved_server_remedy(cluster)}; otherwise correct this node's list"
            )
        case LeaseClaimBlockReason.OTHER_CONFIGURATION:
            return Sentence(
                t"Redis server {barred.instance:server} has a different server list, lease or settings "
                t"version, written by node {barred.node:node}: "
                t"compare with `leader quorum`; `leader doctor` names the fix"
            )
        case LeaseClaimBlockReason.TWO_SERVERS:
            advice = "check its address on both"
            return Sentence(t"{barred.instance:server} is a different Redis server on another node: {advice}")
        case _:
            assert_never(barred.reason)


def claim_rejection(electors: Iterable[Elector], now: Instant) -> str:
    """Return why this node may not claim: a `LeaseClaimBlockReason`, `MOVED_SERVER`, or "" if it may."""
    blocks = (elector.election_state.claim_block(now) for elector in electors)
    return next((MOVED_SERVER if block.may_have_moved else block.reason for block in blocks if block), "")


def sees_majority(elector: Elector, now: Instant) -> bool:
    """Return whether a majority of the Redis servers replied within the last half lease period.

    Each server is polled three times per lease period. False does not imply that the lease has expired.
    """
    electorate, latest_ns = elector.election_state, elector.lease_ns // 2
    seen = [
        tracker.name
        for tracker in electorate.trackers.values()
        if tracker.replied_at is not None and now - tracker.replied_at <= latest_ns
    ]
    return electorate.quorum.spare_votes(seen) >= 0


def last_renewal(elector: Elector, holder: LeaseHolder) -> Instant:
    """Return when this lease holder was last seen renewing its lease on any Redis server."""
    return max(w.unchanged_since for w in elector.election_state.trackers.values() if w.is_held_by(holder))


def moved_server_remedy(cluster: str) -> str:
    """Return the steps after a move. They need neither SSH nor a file, so they fit a container too."""
    return (
        "if the server's URL has changed, stop every node that has the old one, "
        f"then run `DEL leader:{cluster}:configuration` on the server"
    )
