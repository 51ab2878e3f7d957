"""Canonical state keys for the exhaustive search: states are equal if no later step can distinguish them.

Instants are relative to now, and sequence numbers to the instance's own. Nonces and processes are numbered
in order of appearance, terms are ranked, and instances are sorted. This merges states that differ only in
names or history. Fields that are only displayed or advisory are omitted.
"""

from collections.abc import Hashable
from typing import assert_never

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import (
    LeaseHolder,
    LeaseOperation,
    LeaseRecord,
    LeaseRecordVersion,
    ObserveLease,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from leader.election.rules.instance_tracker import ServerLeaseTracker
from leader.election.rules.tenure import LeaseTenure, TenureStage
from tests.simulation.small_state import HEARTBEAT_NS, NAMES, WALL_MS, Agent, Message, World

HEARTBEATS_PER_LEASE = 3
MAX_FAILURES = 2
"""Number of failed claims at which the backoff stops growing."""


def key_of(world: World) -> int:
    """Return a 64-bit hash that equivalent states share; other collisions are very unlikely."""
    terms = _ranks(world)
    instances = sorted(hash(_InstanceKeyBuilder(world, index, terms).key()) for index in range(len(NAMES)))
    agents = tuple(_agent_key(world, agent, terms) for agent in world.agents)
    return hash((world.budget, agents, tuple(instances), terms.get(world.highest_led)))


def _ranks(world: World) -> dict[int, int]:
    """Map terms below the wall clock to their rank, and other terms to their distance ahead of it."""
    seen = {0, world.highest_led}
    for agent in world.agents:
        seen.add(agent.highest_term)
        seen.update(holder.term for holder in agent.holders)
        if (elector := agent.elector) is None:
            continue
        seen.update((elector.election_state.known_term, elector._term_writes.highest_term))
        if elector.tenure is not None:
            seen.add(elector.tenure.holder.term)
        for witness in elector.election_state.trackers.values():
            _collect_terms(witness.record, seen)
    for instance in world.instances:
        _collect_terms(instance.records.get("default"), seen)
    for data in world.snapshots:
        _collect_terms(data.records.get("default"), seen)
    for message in world.messages:
        seen.add(message.call.known_term)
        if not isinstance(message.call.operation, ObserveLease):
            seen.add(message.call.operation.holder.term)
        if message.reply is not None:
            _collect_terms(message.reply.results[0].record, seen)
    clock = WALL_MS + world.now // MILLISECOND_NS
    below = sorted(term for term in seen if term < clock)
    return {term: rank - len(below) for rank, term in enumerate(below)} | {
        term: term - clock for term in seen if term >= clock
    }


def _collect_terms(record: LeaseRecord | None, seen: set[int]) -> None:
    if record is not None:
        seen.add(record.term)
        if record.holder is not None:
            seen.add(record.holder.term)


def _holder_key(holder: LeaseHolder | None, terms: dict[int, int]) -> Hashable:
    return None if holder is None else (holder.node, holder.incarnation, terms[holder.term])


def _agent_key(world: World, agent: Agent, terms: dict[int, int]) -> Hashable:
    disks = terms[agent.highest_term], tuple(_holder_key(holder, terms) for holder in agent.holders)
    elector = agent.elector
    if elector is None:
        return agent.starts, disks
    learnt = elector.election_state.known_term, elector._term_writes.highest_term
    return (
        agent.starts,
        disks,
        tuple(terms[term] for term in learnt),
        max(0, elector._backoff_until - world.now),
        min(elector._failures, MAX_FAILURES),
        elector.allowed,
        None if elector.tenure is None else _tenure_key(world, elector.tenure, terms),
        frozenset(_holder_key(holder, terms) for holder in elector._unreleasable),
    )


def _tenure_key(world: World, tenure: LeaseTenure, terms: dict[int, int]) -> Hashable:
    timed = tenure.stage in (TenureStage.CLAIMING, TenureStage.RESUMING)
    return (
        _holder_key(tenure.holder, terms),
        tenure.stage,
        world.now - tenure.began if timed else 0,
        tenure.yield_until - world.now if tenure.stage is TenureStage.YIELDING else 0,
        tuple(_holder_key(holder, terms) for holder in tenure.ancestors),
        tenure.successor,
    )


class _InstanceKeyBuilder:
    """Key builder for one instance, both agents' views of it, and its messages in flight."""

    def __init__(self, world: World, index: int, terms: dict[int, int]) -> None:
        self.world = world
        self.index = index
        self.terms = terms
        self.name = NAMES[index]
        self.names: dict[str, int] = {}
        self.bases: dict[str, int] = {}

    def key(self) -> Hashable:
        instance = self.world.instances[self.index]
        older = (
            self.world.snapshots[self.index] if self.world.snapshots and self.world.budget.restarts else None
        )
        return (
            self.number(instance.process),
            self.record_key(instance.records.get("default")),
            instance.configuration is None,
            older and self.forgotten_key(older.records.get("default")),
            tuple(self.agent_key(agent) for agent in self.world.agents),
            tuple(self.message_key(message) for message in self.messages()),
        )

    def number(self, name: str) -> int:
        return self.names.setdefault(name, len(self.names))

    def sequence(self, process: str, version: LeaseRecordVersion) -> int:
        """Return a relative sequence number; only the order of versions within one process matters."""
        return version.sequence - self.bases.setdefault(process, version.sequence)

    def beats_ago(self, moment: int) -> int:
        """Return the age of an instant in heartbeats, capped at one lease."""
        return min((self.world.now - moment) // HEARTBEAT_NS, HEARTBEATS_PER_LEASE)

    def record_key(self, record: LeaseRecord | None) -> Hashable:
        if record is None:
            return None
        return (
            self.number(record.process),
            self.sequence(record.process, record.version),
            self.number(record.version.nonce),
            record.state,
            self.terms[record.term],
            _holder_key(record.holder, self.terms),
            record.lease_ms,
            record.successor,
        )

    def forgotten_key(self, record: LeaseRecord | None) -> Hashable:
        """Return the key of a record after a restart, which preserves only its term."""
        return record and self.terms[record.term]

    def agent_key(self, agent: Agent) -> Hashable:
        elector = agent.elector
        if elector is None:
            return None
        witness = elector.election_state.trackers[self.name]
        return self.witness_key(witness), elector.tenure and self.part_key(elector.tenure)

    def witness_key(self, witness: ServerLeaseTracker) -> Hashable:
        return (
            self.record_key(witness.record),
            self.beats_ago(witness.unchanged_since),
            self.number(witness.process),
            witness.configuration_match,
            witness.unresponsive,
            witness.plausible,
            witness.round_trip_ns > 0,
            witness.due - self.world.now,
        )

    def part_key(self, tenure: LeaseTenure) -> Hashable:
        grant = tenure.grants.get(self.name)
        return (
            self.name in tenure.requested,
            grant and (self.number(grant.server), self.beats_ago(grant.sent_at)),
            self.name in tenure.refused,
            self.name in tenure.unknown,
        )

    def messages(self) -> list[Message]:
        here = [message for message in self.world.messages if message.instance == self.index]
        here.sort(
            key=lambda m: (
                m.agent,
                m.start,
                m.sent_at,
                type(m.call.operation).__name__,
                m.reply is None,
                m.overdue,
            )
        )
        return here

    def message_key(self, message: Message) -> Hashable:
        elector = self.world.agents[message.agent].elector
        witness = elector.election_state.trackers[self.name] if elector else None
        return (
            message.agent,
            message.start,
            (self.world.now - message.sent_at) // HEARTBEAT_NS,
            message.overdue,
            self.terms[message.call.known_term],
            self.operation_key(message.call.operation),
            witness and (message.sent_at < witness.requested_at, message.sent_at < witness.unchanged_since),
            message.reply and self.reply_key(message),
        )

    def reply_key(self, message: Message) -> Hashable:
        assert message.reply is not None
        answer = message.reply.results[0]
        return answer.verdict, self.number(message.reply.process), self.record_key(answer.record)

    def operation_key(self, operation: LeaseOperation) -> Hashable:
        match operation:
            case ObserveLease():
                return "observe"
            case TakeLease():
                return (
                    self.number(operation.expected.nonce),
                    _holder_key(operation.holder, self.terms),
                    operation.released,
                    operation.incumbent,
                    operation.updates_configuration,
                )
            case RenewLease() | ReleaseLease():
                return type(operation).__name__, _holder_key(operation.holder, self.terms)
            case ResumeLease():
                return "resume", _holder_key(operation.holder, self.terms), operation.incarnation
            case _:
                assert_never(operation)
