"""Lease records, the operations on them, and the replies of Redis instances.

A `LeaseRequest` is one operation on one `LeaseRecord`. An instance runs all calls of a heartbeat atomically
in one script and returns a verdict and the resulting record for each. The operations are implemented in
`leader/instances/beat.lua` and modelled in `tests/simulation/instance.py`. `leader/protocol/__init__.py`
defines the terms.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

RECORD_FORMAT = 1
"""Version of the record format, so that agents of two releases can share a quorum."""

MAX_TERM = 2**53 - 1
"""Lua's numbers are doubles: beyond this they are no longer exact."""


def run_id_of(process: str) -> str:
    """Extract the Redis `run_id` from a `run_id:master_replid` string.

    It identifies a server even if the replication id changes (rule R7 in DESIGN.md).
    """
    return process.partition(":")[0]


class LeaseState(StrEnum):
    """The state of a lease record."""

    FRESH = "fresh"
    HELD = "held"
    RELEASED = "released"


@dataclass(frozen=True, slots=True, order=True)
class LeaseRecordVersion:
    """Identifies one write of a lease record by a growing sequence number and the caller's random nonce."""

    sequence: int
    nonce: str

    def __str__(self) -> str:
        return f"{self.sequence}:{self.nonce}"


@dataclass(frozen=True, slots=True)
class LeaseHolder:
    """The unique identity of one leadership: node, agent incarnation and term."""

    node: str
    incarnation: str
    term: int

    def __str__(self) -> str:
        return f"{self.node}:{self.incarnation}:{self.term}"

    @classmethod
    def parse(cls, text: str) -> "LeaseHolder":
        """Parse the string form of a lease holder.

        Raises:
            ValueError: the text is not `node:incarnation:term`.
        """
        node, incarnation, term = text.split(":")
        return cls(node, incarnation, int(term))


@dataclass(frozen=True, slots=True)
class LeaseRecord:
    """The state of one election as stored on one Redis server.

    `term` is the highest term the Redis server has seen. The holder's term may be lower, if an incumbent
    leader extended its lease to a server that had seen a later claim.
    """

    process: str
    version: LeaseRecordVersion
    state: LeaseState
    term: int = 0
    holder: LeaseHolder | None = None
    lease_ms: int = 0
    successor: str | None = None

    def is_held_by(self, holder: LeaseHolder | None) -> bool:
        """Return whether exactly this lease holder, including its term, holds the record."""
        return self.state is LeaseState.HELD and self.holder is not None and self.holder == holder


@dataclass(frozen=True, slots=True)
class ObserveLease:
    """Read the lease record, first resetting it to `fresh` if it is missing or from another Redis process."""


@dataclass(frozen=True, slots=True)
class TakeLease:
    """Assign the lease record to `holder` if it still has the expected version.

    - `released`: the record was not watched for a lease, so it must still be `released`.
    - `incumbent`: a leader extends its lease to another instance. Its term may be lower than the stored one,
      and a different configuration is overwritten if the record is `fresh`.
    - `updates_configuration`: overwrite the older configuration of a lagging instance.
    """

    expected: LeaseRecordVersion
    holder: LeaseHolder
    lease_ms: int
    released: bool = False
    incumbent: bool = False
    updates_configuration: bool = False


@dataclass(frozen=True, slots=True)
class RenewLease:
    """Write a new version of the lease record if `holder` still holds it."""

    holder: LeaseHolder
    lease_ms: int


@dataclass(frozen=True, slots=True)
class ResumeLease:
    """Transfer the lease record to a restarted agent's incarnation if `holder` still holds it."""

    holder: LeaseHolder
    incarnation: str
    lease_ms: int


@dataclass(frozen=True, slots=True)
class ReleaseLease:
    """Mark the lease record `released` if `holder` still holds it."""

    holder: LeaseHolder
    successor: str | None = None


LeaseOperation = ObserveLease | TakeLease | RenewLease | ResumeLease | ReleaseLease


@dataclass(frozen=True, slots=True)
class LeaseRequest:
    """One operation on an election's lease record, with a nonce that is never reused.

    The script raises the stored term to `known_term`, the highest that the agent has seen.
    """

    election: str
    nonce: str
    known_term: int
    operation: LeaseOperation


class LeaseVerdict(StrEnum):
    """The outcome of a lease operation; all but the first two are refusals."""

    OBSERVED = "observed"
    GRANTED = "granted"
    CHANGED = "changed"
    """The record does not have the expected version."""
    NOT_RELEASED = "not-released"
    """The call expected a `released` record."""
    TERM_TOO_LOW = "term-too-low"
    """A candidate's term is not greater than the stored one."""
    NOT_HOLDER = "not-holder"
    """The record is not held by the holder that the call names."""
    OTHER_CONFIGURATION = "other-configuration"
    """The instance stores a configuration with a different instance list or lease."""


@dataclass(frozen=True, slots=True)
class QuorumConfiguration:
    """The settings that must be compatible for two agents to share a quorum (rule R10 in DESIGN.md).

    `fingerprint` identifies the Redis server list. While the list or the lease changes, `previous` and
    `previous_lease_ms` hold the old fingerprint and lease; otherwise they are empty.
    """

    generation: int
    fingerprint: str
    lease_ms: int
    previous: str = ""
    previous_lease_ms: int = 0

    @property
    def held_lease_ms(self) -> int:
        """The lease duration that a leader relies on; while it is being changed, the shorter value."""
        return min(self.lease_ms, self.previous_lease_ms or self.lease_ms)

    @property
    def watched_lease_ms(self) -> int:
        """The time for which a lease must go unrenewed before another node may take it.

        While the lease duration is being changed, this is the longer of the old and new values.
        """
        return max(self.lease_ms, self.previous_lease_ms)

    def is_adjacent_to(self, other: "QuorumConfiguration") -> bool:
        """Return whether two configurations are consecutive steps of a change, and so compatible."""
        return self.follows(other) or other.follows(self)

    def follows(self, earlier: "QuorumConfiguration") -> bool:
        """Return whether this configuration is the step directly after `earlier` in a quorum change.

        A change goes from the old settings to both old and new, and then to only the new.
        """
        if self.generation != earlier.generation + 1 or bool(self.previous) == bool(earlier.previous):
            return False
        ours = (self.previous, self.previous_lease_ms) if self.previous else (self.fingerprint, self.lease_ms)
        return ours == (earlier.fingerprint, earlier.lease_ms)


@dataclass(frozen=True, slots=True)
class LeaseOperationResult:
    """The verdict on one lease operation and the resulting record."""

    verdict: LeaseVerdict
    record: LeaseRecord


@dataclass(frozen=True, slots=True)
class RawNodeRegistryEntry:
    """One entry in a Redis server's node registry.

    `age_ms` uses the Redis server's clock, so it serves ranking and display, never safety. `text` is the
    node's payload, opaque to the server, and empty after the node has left.
    """

    node: str
    age_ms: int
    text: str


@dataclass(frozen=True, slots=True)
class HeartbeatReply:
    """A Redis server's reply to one call of the heartbeat script.

    `process` is its `run_id` and `master_replid`, and `wall_ms` its Unix time. `configuration` belongs to
    `configured_by`, the last leader that renewed there.
    """

    process: str
    wall_ms: int
    configuration: QuorumConfiguration | None
    configured_by: str
    results: tuple[LeaseOperationResult, ...]


@dataclass(frozen=True, slots=True)
class HandoverAnnouncement:
    """A leader's advisory message naming its intended successor in each election."""

    node: str
    successors: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class PublishedLeaseRecord:
    """A lease record published by its Redis server after a write."""

    election: str
    record: LeaseRecord
