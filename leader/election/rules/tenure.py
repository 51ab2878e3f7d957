"""The life cycle of one lease holder, from claim to release, with its grants and deadline.

An elector has at most one tenure. A holder that was released or has expired is never reused (rule R4).
"""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import assert_never

from leader.election.rules.calls import (
    LeaseHolder,
    LeaseOperation,
    LeaseState,
    ObserveLease,
    QuorumCompatibilityKey,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
    run_id_of,
)
from leader.election.rules.events import Instant
from leader.election.rules.instance_tracker import QuorumConfigComparison, ServerLeaseTracker
from leader.election.rules.quorum import JointQuorum, LeaseGrant, validity_ns


class TenureStage(Enum):
    """The stages of a lease from claim to release."""

    SAVING_TERM = auto()
    """The term goes to disk before the first request of the claim is sent (rule R9)."""
    CLAIMING = auto()
    SAVING_RESUME = auto()
    """The file names both incarnations before the first resume is sent (rule R5)."""
    RESUMING = auto()
    LEADING = auto()
    YIELDING = auto()
    """No longer leader; the jobs are being ended (rule R4)."""
    ERASING = auto()
    """The holder is being removed from the holder file; the releases follow."""


COLLECTING = frozenset({TenureStage.CLAIMING, TenureStage.RESUMING, TenureStage.LEADING})
"""The stages in which a grant counts; in all others a reply is an observation only."""


@dataclass(slots=True)
class LeaseTenure:
    """The state of this node's leader lease, from the attempt to acquire it until its release.

    `stage` is the current step of that lifecycle, and `began` is the time at which the step started.
    """

    holder: LeaseHolder
    stage: TenureStage
    began: Instant
    quorum: JointQuorum
    configuration: QuorumCompatibilityKey
    ancestors: tuple[LeaseHolder, ...] = ()
    """Earlier incarnations' holders of the same term, which a restart may resume."""
    requested: set[str] = field(default_factory=set)
    """Every instance that may ever have granted this holder."""
    grants: dict[str, LeaseGrant] = field(default_factory=dict)
    refused: set[str] = field(default_factory=set)
    unknown: set[str] = field(default_factory=set)
    successor: str | None = None
    persisted: bool = False
    """Whether the holder file (rule R5) may list this holder: a write was requested and has not failed."""
    reserve_ns: int = 0
    """How much earlier grants expire than rule R3 requires."""
    deadline: Instant | None = field(default=None, init=False)
    """The time until which the grants make this holder the leader; None while there are too few grants."""
    yield_until: Instant = 0
    """The deadline when yielding began; all jobs have stopped by then."""

    @property
    def lease_ms(self) -> int:
        """The lease duration requested from each Redis server, before deducting a clock drift margin."""
        return self.configuration.held_lease_ms

    def enter(self, stage: TenureStage, now: Instant) -> None:
        """Move the lease to another stage of its lifecycle, and recompute its expiry time.

        The Redis servers' votes are kept only while the lease is being acquired, resumed or held.
        """
        self.stage = stage
        self.began = now
        if stage not in COLLECTING:
            # A holder that is giving up must not rely on votes that its release will void (R4).
            self.grants.clear()
        self.update_deadline()

    def grant(self, instance: str, process: str, sent_at: Instant) -> None:
        """Record that a Redis server granted the lease, which counts from `sent_at`, the time of the request.

        See rules R3 and R8 in DESIGN.md.
        """
        newest = self.grants.get(instance)
        # A late reply to an older request must not replace a newer grant (R8).
        if newest is None or sent_at > newest.sent_at:
            self.grants[instance] = LeaseGrant(run_id_of(process), sent_at)
        self.refused.discard(instance)
        self.unknown.discard(instance)
        self.update_deadline()

    def update_deadline(self) -> None:
        """Recompute the cached lease expiry time from the Redis servers' votes (rule R3 in DESIGN.md).

        A leader's expiry time never moves earlier, even if two votes turn out to come from the same server.
        Clients already rely on the old time, and no other node can acquire the lease before it.
        """
        moment = self.quorum.deadline(self.grants, self.lease_ms)
        valid_until = None if moment is None else moment - self.reserve_ns
        if self.stage is TenureStage.LEADING and self.deadline is not None:
            valid_until = max(self.deadline, valid_until or self.deadline)
        self.deadline = valid_until

    def counts_as_vote(self, operation: LeaseOperation) -> bool:
        """Return whether a Redis server's approval of `operation` would be a vote for this lease.

        No vote counts once the node has begun to give the lease up (rule R4 in DESIGN.md).
        """
        if self.stage not in COLLECTING:
            return False
        match operation:
            case TakeLease() | RenewLease():
                # A late grant for an earlier claim is no vote: that holder's release may be in flight (R4).
                return operation.holder == self.holder
            case ResumeLease():
                return operation.holder in self.ancestors and operation.incarnation == self.holder.incarnation
            case ObserveLease() | ReleaseLease():
                return False
            case _:
                assert_never(operation)

    def can_resume(self, tracker: ServerLeaseTracker) -> bool:
        """Return whether a Redis server still has this lease under the name of a previous agent process."""
        # The first majority decides a resumption, but a slower server is resumed afterwards too. Watching
        # it instead would leave the leader without a spare vote for a lease, and a package update restarts a
        # server just then. It is as safe as a renewal: the server checks the holder, whose process is gone
        # (R5), and the grant counts from its request (R3).
        return self.stage in (TenureStage.RESUMING, TenureStage.LEADING) and any(
            tracker.is_held_by(ancestor) for ancestor in self.ancestors
        )

    def is_named_by(self, tracker: ServerLeaseTracker) -> bool:
        """Return whether a Redis server shows this agent as the holder of this lease.

        After a restart, the previous agent process also counts.
        """
        return self.stage in COLLECTING and (tracker.is_held_by(self.holder) or self.can_resume(tracker))

    def due_operation(self, tracker: ServerLeaseTracker, now: Instant) -> LeaseOperation:
        """Choose the lease request for the next heartbeat to a Redis server: read, renew, resume or take."""
        record = tracker.record
        if record is None or self.stage not in COLLECTING:
            return ObserveLease()
        # A renewal is safe even if the record has changed, since the server checks the holder (R8).
        if tracker.is_held_by(self.holder) or (
            tracker.name in self.grants and tracker.name not in self.refused
        ):
            self.requested.add(tracker.name)
            return RenewLease(self.holder, self.lease_ms)
        if self.can_resume(tracker) and record.holder is not None:
            return ResumeLease(record.holder, self.holder.incarnation, self.lease_ms)
        if self.stage is TenureStage.LEADING and tracker.is_takeable(
            self.configuration.watched_lease_ms, now
        ):
            # A leader takes back a server that lost its record, or successive restarts would use up its
            # majority. It watches the record first, like any candidate (R1).
            self.requested.add(tracker.name)
            return self.take(tracker, incumbent=True)
        return ObserveLease()

    def take(self, tracker: ServerLeaseTracker, *, incumbent: bool) -> TakeLease:
        """Build a request that acquires the lease on one Redis server if it is unchanged since last read.

        `incumbent` means that this node already leads and is only adding that server's vote.
        """
        record = tracker.record
        assert record is not None
        released = record.state is LeaseState.RELEASED
        updates = tracker.configuration_match is QuorumConfigComparison.OLDER
        return TakeLease(record.version, self.holder, self.lease_ms, released, incumbent, updates)

    def leads(self, now: Instant) -> bool:
        """Return whether this lease makes the node the leader at `now`.

        Callers must not cache the result, because the lease can expire at any time (rule R6 in DESIGN.md).
        """
        moment = self.deadline
        return self.stage is TenureStage.LEADING and moment is not None and now < moment

    def publishable_deadline(self, now: Instant) -> Instant | None:
        """Return the lease expiry time that clients may rely on without querying the agent.

        Return None unless this node leads and its lease is saved on disk. The agent always deletes a saved
        lease from disk before releasing it early, so clients cannot read the expiry time of a released lease
        (rules R4 and R5 in DESIGN.md).
        """
        return self.deadline if self.persisted and self.leads(now) else None

    def relies_on(self, instance: str, now: Instant) -> bool:
        """Return whether this lease has an unexpired vote from the Redis server named `instance`."""
        grant = self.grants.get(instance)
        return grant is not None and now < grant.sent_at + validity_ns(self.lease_ms) - self.reserve_ns

    def cannot_win(self) -> bool:
        """Return whether a majority is out of reach even if all outstanding requests are granted."""
        waited_for = self.requested - self.grants.keys() - self.refused - self.unknown
        # A server that has not replied yet is assumed to be distinct. This only prolongs the attempt: the
        # deadline counts actual grants by server ID (R7).
        servers = {name: grant.server for name, grant in self.grants.items()}
        return not self.quorum.has_majority(servers | {name: f"of {name}" for name in waited_for})
