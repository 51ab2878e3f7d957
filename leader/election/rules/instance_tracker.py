"""An elector's view of one Redis instance: its last record and how long that has been unchanged.

This implements rule R1: a record may be taken only if it is released, or if this agent has seen the same
process and version for a full lease. Watching instead of trusting a TTL makes the protocol independent of the
instances' clocks and disks.
"""

from dataclasses import dataclass, field
from enum import Enum, auto

from leader.base.durations import MILLISECOND_NS
from leader.base.immutable import immutable
from leader.election.rules.calls import (
    LeaseHolder,
    LeaseOperation,
    LeaseRecord,
    LeaseState,
    QuorumCompatibilityKey,
    ReleaseLease,
    run_id_of,
)
from leader.election.rules.events import Instant, LeaseReplyReceived

MAX_PENDING_CALLS = 64
"""Replies to calls older than this many are ignored.

An elector makes fewer calls per lease, so such a vote has expired, and the next reply shows the same state.
"""


class QuorumConfigComparison(Enum):
    """How the configuration stored on a Redis server relates to this agent's."""

    NONE = auto()
    OURS = auto()
    ADJACENT = auto()
    """The previous or next step of a change, which may share a quorum with ours."""
    OLDER = auto()
    """An earlier, incompatible generation: the instance or this agent's file missed a step."""
    OTHER = auto()


def _compare_configurations(
    configuration: QuorumCompatibilityKey, own: QuorumCompatibilityKey
) -> QuorumConfigComparison:
    if configuration == own:
        return QuorumConfigComparison.OURS
    if configuration.is_adjacent_to(own):
        return QuorumConfigComparison.ADJACENT
    return (
        QuorumConfigComparison.OLDER
        if configuration.generation < own.generation
        else QuorumConfigComparison.OTHER
    )


@immutable
class PendingLeaseRequest:
    """A lease request that was sent to a Redis server and has not been answered yet."""

    operation: LeaseOperation
    sent_at: Instant


@dataclass(slots=True)
class ServerLeaseTracker:
    """The last known lease record of one Redis server, and the requests that it has not answered yet.

    `due` is the time at which to send the next request.
    """

    name: str
    due: Instant
    record: LeaseRecord | None = None
    unchanged_since: Instant = 0
    """Receipt of the first reply or notice that showed this process and version."""
    max_lease_ms: int = 0
    """The longest lease ever seen here; a holder may rely on it after the record is lost."""
    process: str = ""
    wall_ms: int = 0
    configuration_match: QuorumConfigComparison = QuorumConfigComparison.NONE
    """How the stored configuration relates to ours (rule R10)."""
    stored_configuration: QuorumCompatibilityKey | None = None
    configured_by: str = ""
    unresponsive: bool = True
    """Whether the latest request to this instance got no reply."""
    plausible: bool = True
    """Whether this instance's terms are plausible (rule R2)."""
    requested_at: Instant = -1
    """The send time of the latest request that got a reply."""
    replied_at: Instant | None = None
    """The receipt of the latest reply, even of one that a notification has overtaken. No rule reads it."""
    round_trip_ns: int = 0
    pending: dict[str, PendingLeaseRequest] = field(default_factory=dict)

    @property
    def server(self) -> str:
        """The Redis server's `run_id`, which keeps a server with two names from voting twice."""
        return run_id_of(self.process)

    def on_send(self, nonce: str, operation: LeaseOperation, now: Instant) -> None:
        """Record that the request with the ID `nonce` was sent and awaits a reply."""
        self.pending[nonce] = PendingLeaseRequest(operation, now)
        if len(self.pending) > MAX_PENDING_CALLS:
            del self.pending[next(iter(self.pending))]

    def on_reply(self, reply: LeaseReplyReceived, now: Instant) -> PendingLeaseRequest | None:
        """Store the lease record from a Redis server's reply, unless a newer record is known.

        Return the request that the reply answers, or None if that request is unknown.
        """
        pending = self.pending.pop(reply.nonce, None)
        if pending is None:
            return None
        self.replied_at = now
        if self._is_outdated(reply.result.record, pending.sent_at):
            # The reply may still be a vote (R8), but its record must not replace a newer one.
            return pending
        self.process = reply.process
        self.wall_ms = reply.wall_ms
        self.unresponsive = False
        self.requested_at = pending.sent_at
        self.round_trip_ns = now - pending.sent_at
        self._store_record(reply.result.record, now)
        return pending

    def on_timeout(self, nonce: str) -> PendingLeaseRequest | None:
        """Record that the request with the ID `nonce` timed out, and return that request if it is known.

        The request stays pending, since its reply may arrive late (rule R8 in DESIGN.md). Only a request to
        release the lease is dropped.
        """
        pending = self.pending.get(nonce)
        if pending is None:
            return None
        if isinstance(pending.operation, ReleaseLease):
            # A pending release would delay the shutdown and prevent the release from being resent.
            del self.pending[nonce]
        # An old request's timeout says nothing about a server that has since answered a newer one.
        if pending.sent_at >= self.requested_at:
            self.unresponsive = True
        return pending

    def awaits_release(self) -> bool:
        """Return whether a request to release the lease is still waiting for this Redis server's reply."""
        return any(isinstance(pending.operation, ReleaseLease) for pending in self.pending.values())

    def on_published(self, record: LeaseRecord, now: Instant) -> bool:
        """Store a lease record received over Pub/Sub, and return whether it was accepted.

        The record must be newer than the known one and come from the same Redis process. After a Redis
        restart, only a direct reply is trusted.
        """
        known = self.record
        # A delayed notification could otherwise show a record as released after it was taken again. Sequence
        # numbers of different processes cannot be compared.
        if (
            known is None
            or record.process != known.process
            or record.version.sequence <= known.version.sequence
        ):
            return False
        self._store_record(record, now)
        return True

    def _is_outdated(self, record: LeaseRecord, sent_at: Instant) -> bool:
        """Return whether a reply shows an older state than the one that is already known."""
        if sent_at < self.requested_at:
            return True
        known = self.record
        # A notification may overtake a reply. But a lower sequence number in reply to a request sent after
        # the notification means that the server lost data, so that reply is current.
        return (
            known is not None
            and record.process == known.process
            and record.version.sequence < known.version.sequence
            and sent_at < self.unchanged_since
        )

    def _store_record(self, record: LeaseRecord, now: Instant) -> None:
        known = self.record
        if known is None or (known.process, known.version) != (record.process, record.version):
            # Any write may be a renewal, and another process may have lost one, so the watch restarts (R1).
            self.unchanged_since = now
        self.record = record
        # Never lowered: a holder with a longer lease still relies on it after the record is lost (R1).
        self.max_lease_ms = max(self.max_lease_ms, record.lease_ms)

    def record_configuration(
        self, configuration: QuorumCompatibilityKey | None, own: QuorumCompatibilityKey
    ) -> None:
        """Record whether the quorum settings on this Redis server are compatible with this node's (`own`).

        Incompatible settings can bar this node from leading (rule R10 in DESIGN.md). Also track the longest
        lease duration that the server has reported.
        """
        self.stored_configuration = configuration
        self.configuration_match = (
            QuorumConfigComparison.NONE
            if configuration is None
            else _compare_configurations(configuration, own)
        )
        if configuration is not None:
            self.max_lease_ms = max(self.max_lease_ms, configuration.watched_lease_ms)

    def takeable_at(self, lease_ms: int) -> Instant | None:
        """Return when the lease on this Redis server becomes free (rule R1 in DESIGN.md).

        Return None if the lease has not been read yet or its term number is implausibly high.
        """
        if self.record is None or not self.plausible:
            return None
        if self.record.state is LeaseState.RELEASED:
            # Its holder stopped before releasing (R4), so no watch is needed. A fresh record does need one:
            # it may replace a lost record on which a leader still relies (R1).
            return self.unchanged_since
        return self.unchanged_since + max(self.max_lease_ms, lease_ms) * MILLISECOND_NS

    def is_takeable(self, lease_ms: int, now: Instant) -> bool:
        """Return whether the lease on this Redis server is free now, given a lease duration of `lease_ms`."""
        moment = self.takeable_at(lease_ms)
        return moment is not None and moment <= now

    def is_new(self, lease_ms: int, now: Instant) -> bool:
        """Return whether this Redis server's lease record was created too recently for the server to vote.

        A restarted server may have forgotten a lease that is still valid. It therefore gets no vote for one
        lease period (rule R1 in DESIGN.md).
        """
        record = self.record
        return record is not None and record.state is LeaseState.FRESH and not self.is_takeable(lease_ms, now)

    def is_held(self, now: Instant) -> bool:
        """Return whether some node holds an unexpired lease on this Redis server."""
        record = self.record
        if record is None or record.state is not LeaseState.HELD:
            return False
        return now - self.unchanged_since <= record.lease_ms * MILLISECOND_NS

    def is_held_by_node(self, node: str) -> bool:
        """Return whether this Redis server last showed `node` as the lease holder, in any election term."""
        record = self.record
        if record is None or record.state is not LeaseState.HELD or record.holder is None:
            return False
        return record.holder.node == node

    def is_held_by(self, holder: LeaseHolder) -> bool:
        """Return whether the last seen lease record is held by exactly this holder."""
        return self.record is not None and self.record.is_held_by(holder)
