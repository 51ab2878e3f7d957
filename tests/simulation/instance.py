"""A Python model of an instance that runs `leader/election/beat.lua`.

The simulation and the exhaustive search use this model; the conformance tests send the same requests to it
and to real servers and compare the replies. Its only source of time is the wall clock value passed in.
"""

from dataclasses import dataclass, field, replace

from leader.election.rules.calls import (
    HeartbeatReply,
    LeaseHolder,
    LeaseOperation,
    LeaseOperationResult,
    LeaseRecord,
    LeaseRecordVersion,
    LeaseRequest,
    LeaseState,
    LeaseVerdict,
    ObserveLease,
    PublishedLeaseRecord,
    QuorumCompatibilityKey,
    RawNodeRegistryEntry,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from leader.jobs.claims.runs import JobRunsRedisRequest, JobsLuaScriptReply
from leader.model.runs import RunRecord
from leader.records.model import SharedRecord, SharedRecordRequest
from tests.simulation.jobs_instance import ModelRunStore, StoredRun

DAY_MS = 24 * 3600 * 1000
MAX_NODES, LEFT_PENALTY_MS = 1000, 60_000
LEAVE = "-"
"""The registration of a node that has left. An empty registration leaves the entry unchanged."""


@dataclass(frozen=True, slots=True)
class Request:
    """One script call: all requests from one agent to one instance in one heartbeat."""

    configuration: QuorumCompatibilityKey
    node: str
    calls: tuple[LeaseRequest, ...]
    registration: str = ""
    wants_registry: bool = False
    ticks: tuple[JobRunsRedisRequest, ...] = ()
    """The requests for the jobs script, which stores runs."""
    as_of_ms: int = 0
    """The agent's estimate of the instance's wall clock when `ticks` were sent."""
    shared: tuple[SharedRecordRequest, ...] | None = None
    """The requests for `records.lua`. An empty tuple reads the stamps of all shared records."""


@dataclass(frozen=True, slots=True)
class ScriptResult:
    """The result of a script call. An instance that is not `ok` reads and writes nothing."""

    eligibility: str
    reply: HeartbeatReply
    notices: tuple[PublishedLeaseRecord, ...]
    registry: tuple[RawNodeRegistryEntry, ...] | None = None
    """None unless requested."""
    ticks: JobsLuaScriptReply | None = None
    runs: tuple[RunRecord, ...] = ()
    """The published runs."""
    shared: tuple[SharedRecord, ...] | None = None
    """The reply to `Request.shared`."""
    published_shared: tuple[SharedRecord, ...] = ()


@dataclass(frozen=True, slots=True)
class InstanceSnapshot:
    """A snapshot of an instance's persistent data."""

    records: dict[str, LeaseRecord]
    configuration: QuorumCompatibilityKey | None
    configured_by: str
    registry: dict[str, tuple[int, str]]
    runs: dict[str, tuple[StoredRun, ...]] = field(default_factory=dict)
    shared: dict[str, SharedRecord] = field(default_factory=dict)


EMPTY_SNAPSHOT = InstanceSnapshot({}, None, "", {})


class ModelInstance:
    """A model of one instance: its process identity, data and script execution."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.eligibility = "ok"
        self._starts = 1
        self._histories = 1
        self._has_followed = False
        """Whether this process was another server's replica."""
        self.ledger = ModelRunStore()
        self.restore(EMPTY_SNAPSHOT)

    # Server lifecycle.

    @property
    def process(self) -> str:
        """The `run_id`, which changes at each start, and `master_replid`, which changes with the history."""
        return f"{self.name}{self._starts}:{self._histories}"

    def snapshot(self) -> InstanceSnapshot:
        """Return a copy of the current data."""
        return InstanceSnapshot(
            dict(self.records),
            self.configuration,
            self.configured_by,
            dict(self.registry),
            dict(self.ledger.jobs),
            dict(self.shared),
        )

    def restore(self, data: InstanceSnapshot) -> None:
        """Replace the data; `EMPTY_SNAPSHOT` has the effect of FLUSHALL."""
        self.records = dict(data.records)
        self.configuration = data.configuration
        self.configured_by = data.configured_by
        self.registry = dict(data.registry)
        self.ledger.jobs = dict(data.runs)
        self.shared = dict(data.shared)

    def restart(self, data: InstanceSnapshot) -> None:
        """Restart as a new process with the given data."""
        self._starts += 1
        self._histories += 1
        self._has_followed = False
        self.restore(data)

    def change_id(self) -> None:
        """Change `master_replid` but no data, as a master does for its first replica, such as a backup."""
        self._histories += 1

    def roll_back(self, data: InstanceSnapshot) -> None:
        """Replicate an outdated server and become master again, with the same `run_id` and a new history."""
        self._histories += 1
        self._has_followed = True
        self.restore(data)

    def standing(self, election: str) -> LeaseRecord | None:
        """Return the record as a script sees it.

        It counts as the current process's if this server wrote it and has not restarted or been a replica.
        """
        record = self.records.get(election)
        if record is None or record.process == self.process:
            return record
        is_own = record.process.partition(":")[0] == self.process.partition(":")[0]
        return replace(record, process=self.process) if is_own and not self._has_followed else record

    # Script execution.

    def execute(self, request: Request, wall_ms: int) -> ScriptResult:
        """Execute all operations of one request atomically."""
        if self.eligibility != "ok":
            return ScriptResult(self.eligibility, self._reply(wall_ms, ()), ())
        if request.ticks:
            return self._execute_ticks(request, wall_ms)
        if request.shared is not None:
            return self._execute_shared(request.shared, wall_ms)
        self._register(request, wall_ms)
        answers, notices = [], []
        for call in request.calls:
            answer = self._carry_out(call, request)
            answers.append(answer)
            if answer.verdict is LeaseVerdict.GRANTED:
                notices.append(PublishedLeaseRecord(call.election, answer.record))
        registry = self._read_registry(wall_ms) if request.wants_registry else None
        return ScriptResult("ok", self._reply(wall_ms, tuple(answers)), tuple(notices), registry)

    def _execute_ticks(self, request: Request, wall_ms: int) -> ScriptResult:
        records = {election: record for election in self.records if (record := self.standing(election))}
        answers, runs = self.ledger.carry_out(
            request.ticks, self.process, wall_ms, records, as_of_ms=request.as_of_ms
        )
        ticks = JobsLuaScriptReply(self.process, answers)
        return ScriptResult("ok", self._reply(wall_ms, ()), (), None, ticks, runs)

    def _execute_shared(self, requests: tuple[SharedRecordRequest, ...], wall_ms: int) -> ScriptResult:
        """Read, write or delete shared records as `records.lua` does, or else list their stamps."""
        replies, published = [], []
        for operation, record in requests:
            missing = SharedRecord(record.path, "", "")
            stamp = self.shared.get(record.path, missing).stamp
            if operation == "write" and record.stamp > stamp:
                self.shared[record.path] = record
                published.append(record)
            elif operation == "delete" and record.stamp == stamp:
                self.shared.pop(record.path, None)
            stored = self.shared.get(record.path, missing)
            replies.append(stored if operation == "read" else stored._replace(text=""))
        if not requests:
            replies = [record._replace(text="") for record in self.shared.values()]
        reply = self._reply(wall_ms, ())
        return ScriptResult("ok", reply, (), shared=tuple(replies), published_shared=tuple(published))

    def _reply(self, wall_ms: int, answers: tuple[LeaseOperationResult, ...]) -> HeartbeatReply:
        return HeartbeatReply(self.process, wall_ms, self.configuration, self.configured_by, answers)

    def _register(self, request: Request, wall_ms: int) -> None:
        if request.registration:
            text = "" if request.registration == LEAVE else request.registration
            self.registry[request.node] = (wall_ms, text)
            if len(self.registry) > 2 * MAX_NODES:
                cutoff = sorted(map(self._recency, self.registry))[-MAX_NODES - 1]
                self.registry = {n: entry for n, entry in self.registry.items() if self._recency(n) > cutoff}

    def _recency(self, node: str) -> int:
        at, text = self.registry[node]
        return at if text else at - LEFT_PENALTY_MS

    def _read_registry(self, wall_ms: int) -> tuple[RawNodeRegistryEntry, ...]:
        """Read the registry, dropping entries older than a day, and all but the `MAX_NODES` newest.

        An entry from the future (the clock was set back) is redated to now.
        """
        if not all(0 <= wall_ms - at <= DAY_MS for at, _ in self.registry.values()):
            self.registry = {
                node: (min(at, wall_ms), text)
                for node, (at, text) in self.registry.items()
                if wall_ms - at <= DAY_MS
            }
        if len(self.registry) > MAX_NODES:
            newest = sorted(self.registry, key=lambda node: (-self._recency(node), node))[:MAX_NODES]
            self.registry = {node: self.registry[node] for node in newest}
        return tuple(
            [
                RawNodeRegistryEntry(node, wall_ms - at, text)
                for node, (at, text) in sorted(self.registry.items())
            ]
        )

    def _carry_out(self, call: LeaseRequest, request: Request) -> LeaseOperationResult:
        record = self._load(call)
        verdict = self._judge(call.operation, record, request.configuration)
        if verdict is LeaseVerdict.GRANTED:
            record = _written(record, call)
            if not isinstance(call.operation, ReleaseLease) and self.configuration != request.configuration:
                self.configuration, self.configured_by = request.configuration, request.node
        if call.known_term > record.term:
            record = replace(record, term=call.known_term)
        self.records[call.election] = record
        return LeaseOperationResult(verdict, record)

    def _load(self, call: LeaseRequest) -> LeaseRecord:
        """Load the record; one that is missing or from another process becomes `fresh`."""
        record = self.standing(call.election)
        if record is None:
            return LeaseRecord(self.process, LeaseRecordVersion(1, call.nonce), LeaseState.FRESH)
        if record.process != self.process:
            return LeaseRecord(
                self.process,
                LeaseRecordVersion(record.version.sequence + 1, call.nonce),
                LeaseState.FRESH,
                record.term,
            )
        return record

    def _judge(
        self, operation: LeaseOperation, record: LeaseRecord, configuration: QuorumCompatibilityKey
    ) -> LeaseVerdict:
        match operation:
            case ObserveLease():
                return LeaseVerdict.OBSERVED
            case TakeLease():
                return self._judge_take(operation, record, configuration)
            case RenewLease() | ResumeLease() if self._refuses(configuration):
                return LeaseVerdict.OTHER_CONFIGURATION
            case _:
                return (
                    LeaseVerdict.GRANTED if record.is_held_by(operation.holder) else LeaseVerdict.NOT_HOLDER
                )

    def _refuses(self, configuration: QuorumCompatibilityKey) -> bool:
        kept = self.configuration
        return kept is not None and kept != configuration and not kept.is_adjacent_to(configuration)

    def _is_overwritten_by(
        self, take: TakeLease, record: LeaseRecord, configuration: QuorumCompatibilityKey
    ) -> bool:
        """Return whether a claim may overwrite a conflicting configuration.

        An incumbent may if the record is `fresh`; a claim flagged as an update may if the stored one is
        older.
        """
        kept = self.configuration
        is_old = kept is not None and kept.generation < configuration.generation
        return (take.updates_configuration and is_old) or (
            take.incumbent and record.state is LeaseState.FRESH
        )

    def _judge_take(
        self, take: TakeLease, record: LeaseRecord, configuration: QuorumCompatibilityKey
    ) -> LeaseVerdict:
        if self._refuses(configuration) and not self._is_overwritten_by(take, record, configuration):
            return LeaseVerdict.OTHER_CONFIGURATION
        if record.version != take.expected:
            return LeaseVerdict.CHANGED
        if take.released and record.state is not LeaseState.RELEASED:
            return LeaseVerdict.NOT_RELEASED
        if not take.incumbent and take.holder.term <= record.term:
            return LeaseVerdict.TERM_TOO_LOW
        return LeaseVerdict.GRANTED


def _written(record: LeaseRecord, call: LeaseRequest) -> LeaseRecord:
    """Return the record after a granted request."""
    version = LeaseRecordVersion(record.version.sequence + 1, call.nonce)
    match call.operation:
        case TakeLease(holder=holder, lease_ms=lease_ms):
            term = max(record.term, holder.term)
            return LeaseRecord(record.process, version, LeaseState.HELD, term, holder, lease_ms)
        case RenewLease(holder=holder, lease_ms=lease_ms):
            return LeaseRecord(
                record.process, version, LeaseState.HELD, record.term, holder, lease_ms, record.successor
            )
        case ResumeLease(holder=holder, incarnation=incarnation, lease_ms=lease_ms):
            resumed = LeaseHolder(holder.node, incarnation, holder.term)
            return LeaseRecord(
                record.process, version, LeaseState.HELD, record.term, resumed, lease_ms, record.successor
            )
        case ReleaseLease(successor=successor):
            return replace(record, version=version, state=LeaseState.RELEASED, successor=successor)
        case ObserveLease():
            raise AssertionError
