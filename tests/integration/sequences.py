"""Seeded random sequences of requests and faults for one instance, which produce every verdict often.

Blind guesses would almost always be rejected, so the model's records guide generation: half of the requests
match the stored record, and the rest are near misses.
"""

from dataclasses import dataclass
from enum import Enum, auto
from random import Random

from leader.election.rules.calls import (
    MAX_TERM,
    LeaseHolder,
    LeaseOperation,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseRequest,
    ObserveLease,
    QuorumCompatibilityKey,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from tests.simulation.instance import LEAVE, ModelInstance, Request

ELECTIONS = ("default", "reports", "mail")
CALLERS = (
    ("n1", QuorumCompatibilityKey(1, "f" * 16, 10_000)),
    ("n2", QuorumCompatibilityKey(1, "f" * 16, 10_000)),
    ("n3", QuorumCompatibilityKey(2, "e" * 16, 10_000, "f" * 16, 10_000)),
    ("n4", QuorumCompatibilityKey(3, "e" * 16, 10_000)),
    ("n5", QuorumCompatibilityKey(1, "f" * 16, 2_000)),
)
WEIGHTS = (8, 8, 2, 1, 1)
FIRST_TERMS = (1, 1_790_000_000_000, MAX_TERM - 100_000)


class ServerFault(Enum):
    """A fault or administrative operation on a server."""

    SAVE = auto()
    FLUSH = auto()
    RESTART_AS_SAVED = auto()
    RESTART_AT_ONCE = auto()
    """Save, kill and restart: a new process with all the data."""
    RESTART_EMPTY = auto()
    BACK_UP = auto()
    """A backup by a replica. The first one changes the server's replication ID."""


@dataclass(frozen=True, slots=True)
class HeartbeatCall:
    """One caller's script call."""

    caller: int
    request: Request


class Sequence:
    """A generator of random steps, which reads the instance's state from `model`."""

    def __init__(self, seed: int, model: ModelInstance) -> None:
        self._random = Random(seed)
        self._model = model
        self._first_term = self._random.choice(FIRST_TERMS)
        self._nonces = 0

    def next(self) -> HeartbeatCall | ServerFault:
        """Return the next step: usually a batch of requests, occasionally a fault."""
        if self._random.random() < 0.03:
            return self._random.choice(list(ServerFault))
        [caller] = self._random.choices(range(len(CALLERS)), WEIGHTS)
        node, configuration = CALLERS[caller]
        calls = tuple(self._call(node) for _ in range(self._random.choice((1, 1, 2, 3, 5))))
        registration = self._random.choice(("", "", f"text: {self._random.random()}", LEAVE))
        wants_registry = self._random.random() < 0.5
        return HeartbeatCall(caller, Request(configuration, node, calls, registration, wants_registry))

    def _call(self, node: str) -> LeaseRequest:
        election = self._random.choice(ELECTIONS)
        record = self._model.records.get(election)
        self._nonces += 1
        known = self._random.choice((0, 0, self._term(record)))
        return LeaseRequest(election, f"{self._nonces:x}", known, self._operation(node, record))

    def _operation(self, node: str, record: LeaseRecord | None) -> LeaseOperation:
        lease_ms = self._random.choice((10_000, 10_000, 2_000))
        holder = self._holder(node, record)
        match self._random.choice(
            (ObserveLease, TakeLease, TakeLease, TakeLease, RenewLease, ResumeLease, ReleaseLease)
        ):
            case kind if kind is ObserveLease:
                return ObserveLease()
            case kind if kind is TakeLease:
                flags = (self._random.random() < 0.3 for _ in range(3))
                claimed = LeaseHolder(node, "i1", self._term(record))
                return TakeLease(self._version(record), claimed, lease_ms, *flags)
            case kind if kind is RenewLease:
                return RenewLease(holder, lease_ms)
            case kind if kind is ResumeLease:
                return ResumeLease(holder, self._random.choice(("i1", "i2")), lease_ms)
            case _:
                return ReleaseLease(holder, self._random.choice((None, "n2")))

    def _version(self, record: LeaseRecord | None) -> LeaseRecordVersion:
        if record is None:
            return LeaseRecordVersion(1, "none")
        right = record.version
        return self._random.choice(
            (
                right,
                right,
                right,
                LeaseRecordVersion(right.sequence, "other"),
                LeaseRecordVersion(right.sequence + 1, right.nonce),
            )
        )

    def _holder(self, node: str, record: LeaseRecord | None) -> LeaseHolder:
        right = record.holder if record and record.holder else LeaseHolder(node, "i1", self._first_term)
        return self._random.choice(
            (
                right,
                right,
                right,
                LeaseHolder(right.node, right.incarnation, right.term + 1),
                LeaseHolder(right.node, "other", right.term),
                LeaseHolder("n9", right.incarnation, right.term),
            )
        )

    def _term(self, record: LeaseRecord | None) -> int:
        stored = max(record.term if record else 0, self._first_term)
        return max(1, stored + self._random.choice((1, 1, 1, 2, 0, -1)))
