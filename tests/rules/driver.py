"""A test driver for one elector: the test supplies every reply and inspects the requests.

There is no instance, network or clock: the test advances time and builds every record. Writes to the two
disks (term, holders) succeed automatically unless the test makes them fail.
"""

from dataclasses import dataclass, replace
from enum import Enum, auto
from random import Random

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import (
    LeaseHolder,
    LeaseOperation,
    LeaseOperationResult,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseRequest,
    LeaseState,
    LeaseVerdict,
    QuorumCompatibilityKey,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from leader.election.rules.elector import Elector, ElectorSettings
from leader.election.rules.events import (
    ElectorEffect,
    ElectorEvent,
    LeaderJobsEnded,
    LeaseHolderSaved,
    LeaseHolderSaveFailed,
    LeaseRecordPublished,
    LeaseReplyReceived,
    LeaseRequestUnanswered,
    SaveLeaseHolder,
    SaveTerm,
    SendLeaseRequest,
    StopLeaderJobs,
    TermNotSaved,
    TermSaved,
    TimerFired,
)
from leader.election.rules.handover_policy import HandoverPolicy
from leader.election.rules.quorum import JointQuorum

LEASE_MS = 12_000
HEARTBEAT_MS = LEASE_MS // 3
VALIDITY_MS = LEASE_MS * 9 // 10
NAMES = ("x", "y", "z")
WALL_MS = 1_790_000_000_000
CONFIGURATION = QuorumCompatibilityKey(1, "the list", LEASE_MS)
IDENTITY = ElectorSettings("default", "a", "a-1", JointQuorum((NAMES,)), CONFIGURATION)
OTHER = LeaseHolder("b", "b-1", 7)
"""The holder for records that belong to another node."""


def fresh(sequence: int = 1, *, process: str = "", term: int = 0) -> LeaseRecord:
    """Build a newly initialized record."""
    return LeaseRecord(process, LeaseRecordVersion(sequence, f"n{sequence}"), LeaseState.FRESH, term)


def held(
    sequence: int = 1,
    holder: LeaseHolder = OTHER,
    *,
    process: str = "",
    term: int = 0,
    lease_ms: int = LEASE_MS,
) -> LeaseRecord:
    """Build a held record whose stored term is the higher of `term` and the holder's."""
    return LeaseRecord(
        process,
        LeaseRecordVersion(sequence, f"n{sequence}"),
        LeaseState.HELD,
        max(term, holder.term),
        holder,
        lease_ms,
    )


def released(
    sequence: int = 1, holder: LeaseHolder = OTHER, *, process: str = "", successor: str | None = None
) -> LeaseRecord:
    """Build a released record."""
    version = LeaseRecordVersion(sequence, f"n{sequence}")
    return LeaseRecord(process, version, LeaseState.RELEASED, holder.term, holder, LEASE_MS, successor)


class Disk(Enum):
    """The outcome of a disk write."""

    WORKS = auto()
    FAILS = auto()
    HANGS = auto()


@dataclass(frozen=True, slots=True)
class SentRequest:
    """A request that the elector sent, with its send time."""

    instance: str
    call: LeaseRequest
    sent_ms: float


class Driver:
    """One elector with test-controlled I/O. Times are in milliseconds."""

    def __init__(
        self,
        identity: ElectorSettings = IDENTITY,
        *,
        highest_term: int = 0,
        resumable: tuple[LeaseHolder, ...] = (),
        own_wall_ms: int = WALL_MS,
        holder_disk: Disk = Disk.WORKS,
        policy: HandoverPolicy | None = None,
    ) -> None:
        self.elector = Elector(
            identity, 0, random=Random(1), highest_term=highest_term, resumable=resumable, policy=policy
        )
        self.own_wall_ms = own_wall_ms
        self.term_disk = Disk.WORKS
        self.holder_disk = holder_disk
        self.jobs_end_at_once = True
        self.prompt: set[str] = set()
        """The instances that grant every renewal immediately."""
        self.effects: list[ElectorEffect] = []
        self.asked: list[SentRequest] = []
        self.now_ns = 0
        self._carry_out(self.elector.start(0))

    # Time.

    @property
    def now_ms(self) -> float:
        """Return the time since the elector started."""
        return self.now_ns / MILLISECOND_NS

    def wait(self, duration_ms: float) -> None:
        """Advance time, firing the elector's timers."""
        end = self.now_ns + round(duration_ms * MILLISECOND_NS)
        while self.elector.wake_at <= end:
            assert self.elector.wake_at > self.now_ns, "the elector spins"
            self.now_ns = self.elector.wake_at
            self.handle(TimerFired())
        self.now_ns = end

    def pause(self, duration_ms: float) -> None:
        """Advance time as if the elector's process were suspended."""
        self.now_ns += round(duration_ms * MILLISECOND_NS)

    def wait_until(self, moment_ms: float) -> None:
        """Advance time to `moment_ms`."""
        self.wait(moment_ms - self.now_ms)

    # Inputs.

    def handle(self, event: ElectorEvent) -> list[ElectorEffect]:
        """Deliver one event, then apply and return its effects."""
        effects = self.elector.handle(event, self.now_ns)
        self._carry_out(effects)
        return effects

    def _carry_out(self, effects: list[ElectorEffect]) -> None:
        for effect in effects:
            self.effects.append(effect)
            match effect:
                case SendLeaseRequest():
                    self.asked.append(SentRequest(effect.instance, effect.call, self.now_ms))
                    if effect.instance in self.prompt and isinstance(effect.call.operation, RenewLease):
                        self.grant(self.asked[-1])
                case SaveTerm():
                    self._write(self.term_disk, TermSaved(effect.term), TermNotSaved(effect.term))
                case SaveLeaseHolder():
                    self._write(self.holder_disk, LeaseHolderSaved(effect.holders), LeaseHolderSaveFailed())
                case StopLeaderJobs() if self.jobs_end_at_once:
                    self.handle(LeaderJobsEnded(effect.term))
                case _:
                    pass

    def _write(self, disk: Disk, done: ElectorEvent, failed: ElectorEvent) -> None:
        if disk is not Disk.HANGS:
            self.handle(done if disk is Disk.WORKS else failed)

    def answer(
        self,
        asked: SentRequest | str,
        record: LeaseRecord,
        verdict: LeaseVerdict = LeaseVerdict.OBSERVED,
        *,
        wall_ms: int = WALL_MS,
        configuration: QuorumCompatibilityKey | None = CONFIGURATION,
    ) -> None:
        """Reply to the given request, or to the named instance's latest one."""
        asked = self.newest(asked) if isinstance(asked, str) else asked
        record = replace(record, process=record.process or f"process-{asked.instance}")
        self.handle(
            LeaseReplyReceived(
                asked.instance,
                asked.call.nonce,
                record.process,
                wall_ms,
                self.own_wall_ms,
                configuration,
                "a" if configuration else "",
                LeaseOperationResult(verdict, record),
            )
        )

    def answer_all(self, record: LeaseRecord, *names: str) -> None:
        """Reply with `record` from the named instances, or from all by default."""
        for name in names or self.elector.settings.quorum.instances:
            self.answer(name, record)

    def grant(self, asked: SentRequest | str, *, process: str = "") -> None:
        """Grant the given request, or the named instance's latest take, renew or resume."""
        if isinstance(asked, str):
            asked = next(
                a for a in reversed(self.asked) if a.instance == asked and holder_of(a.call.operation)
            )
        holder = holder_of(asked.call.operation)
        assert holder is not None
        known = self.elector.election_state.trackers[asked.instance].record
        sequence = known.version.sequence + 1 if known else 1
        self.answer(asked, held(sequence, holder, process=process), LeaseVerdict.GRANTED)

    def miss(self, asked: SentRequest | str) -> None:
        """Report a request as unanswered."""
        asked = self.newest(asked) if isinstance(asked, str) else asked
        self.handle(LeaseRequestUnanswered(asked.instance, asked.call.nonce))

    def notice(self, instance: str, record: LeaseRecord) -> None:
        """Publish a record from an instance."""
        self.handle(
            LeaseRecordPublished(instance, replace(record, process=record.process or f"process-{instance}"))
        )

    # Outputs and state.

    def newest(self, instance: str) -> SentRequest:
        """Return the latest request to the instance."""
        return next(asked for asked in reversed(self.asked) if asked.instance == instance)

    def calls(self, kind: type[LeaseOperation], instance: str | None = None) -> list[SentRequest]:
        """Return the requests of one kind to one or all instances, oldest first."""
        return [
            asked
            for asked in self.asked
            if isinstance(asked.call.operation, kind) and instance in (None, asked.instance)
        ]

    def operations[Op: LeaseOperation](self, kind: type[Op], instance: str | None = None) -> list[Op]:
        """Return the operations of the requests that `calls` selects."""
        return [
            asked.call.operation
            for asked in self.calls(kind, instance)
            if isinstance(asked.call.operation, kind)
        ]

    def did[EffectT: ElectorEffect](self, kind: type[EffectT]) -> list[EffectT]:
        """Return the effects of one kind, oldest first."""
        return [effect for effect in self.effects if isinstance(effect, kind)]

    def leads(self) -> bool:
        """Return whether the elector is the leader now."""
        return self.elector.leads(self.now_ns)

    def settled(self) -> bool:
        """Return whether no lease is held and every release was answered."""
        return self.elector.is_released

    @property
    def remaining_ms(self) -> float:
        """Return the lease's remaining validity."""
        return self.elector.remaining_ns(self.now_ns) / MILLISECOND_NS

    # Setup shortcuts.

    def claim(self) -> LeaseHolder:
        """Open the election with released records from x and y; return the claiming holder."""
        self.answer_all(released(), "x", "y")
        return self.operations(TakeLease)[-1].holder

    def lead(self) -> LeaseHolder:
        """Win an open election with the grants of x and y; return the holder that leads."""
        holder = self.claim()
        self.grant("x")
        self.grant("y")
        assert self.leads()
        return holder

    def renew(self, *names: str) -> None:
        """Grant the latest renewal sent to each named instance."""
        for name in names:
            self.grant(self.calls(RenewLease, name)[-1])


def holder_of(operation: LeaseOperation) -> LeaseHolder | None:
    """Return the record's holder after a granted take, renew or resume; otherwise None."""
    match operation:
        case TakeLease() | RenewLease():
            return operation.holder
        case ResumeLease():
            return replace(operation.holder, incarnation=operation.incarnation)
        case _:
            return None
