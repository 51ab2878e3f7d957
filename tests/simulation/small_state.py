"""Copy-on-write state for the exhaustive search: a step copies the parts it changes and shares the rest.

A state has two agents, three instances, the messages in flight and the remaining fault budget. Time advances
in whole heartbeats, each a third of the lease.
"""

import itertools
from dataclasses import dataclass, fields
from operator import attrgetter
from random import Random
from typing import Any, NamedTuple

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import HeartbeatReply, LeaseHolder, LeaseRequest, QuorumCompatibilityKey
from leader.election.rules.election_state import ElectionStateTracker
from leader.election.rules.elector import Elector
from leader.election.rules.events import Instant
from leader.election.rules.instance_tracker import ServerLeaseTracker
from leader.election.rules.tenure import LeaseTenure
from tests.simulation.instance import InstanceSnapshot, ModelInstance

LEASE_MS = 60
HEARTBEAT_NS = LEASE_MS * MILLISECOND_NS // 3
CONFIGURATION = QuorumCompatibilityKey(1, "the list", LEASE_MS)
NODES = ("a", "b")
NAMES = ("x", "y", "z")
WALL_MS = 1_790_000_000_000
MAX_MESSAGE_AGE_NS = 5 * HEARTBEAT_NS
"""A message in flight for longer than a lease and two heartbeats is dropped."""


class SearchInvariantError(Exception):
    """An invariant was violated: there are two leaders, or a term did not increase."""


class SequentialRandom(Random):
    """Source of sequential nonces and maximum backoffs, shared by all states so that no nonce repeats."""

    def __init__(self) -> None:
        super().__init__(0)
        self._numbers = itertools.count(1)

    def getrandbits(self, k: int, /) -> int:
        """Return the next number in the sequence."""
        return next(self._numbers) & ((1 << k) - 1)

    def randint(self, a: int, b: int) -> int:
        """Return the upper bound, so that either agent retries a failed claim one heartbeat later."""
        return max(a, b)


NUMBERS = SequentialRandom()


class Agent(NamedTuple):
    """One node: its elector, if running, and the disk state that survives a crash."""

    node: str
    starts: int
    elector: Elector | None
    highest_term: int = 0
    holders: tuple[LeaseHolder, ...] = ()


class Message(NamedTuple):
    """A request in flight or, once it has been executed, its reply."""

    agent: int
    start: int
    instance: int
    call: LeaseRequest
    sent_at: Instant
    reply: HeartbeatReply | None = None
    overdue: bool = False
    """Whether the sender has been notified of a timeout."""


@dataclass(frozen=True, slots=True)
class FaultBudget:
    """Remaining fault budget: late or lost messages and pauses, restarts, crashes, and hand-overs."""

    faults: int = 2
    restarts: int = 1
    crashes: int = 1
    hand_overs: int = 1

    @property
    def left(self) -> int:
        """Return the total remaining budget."""
        return self.faults + self.restarts + self.crashes + self.hand_overs


class World(NamedTuple):
    """The complete model state at one instant."""

    now: Instant
    agents: tuple[Agent, ...]
    instances: tuple[ModelInstance, ...]
    messages: tuple[Message, ...]
    budget: FaultBudget
    highest_led: int = 0
    """The highest term of any leadership so far."""
    snapshots: tuple[InstanceSnapshot, ...] = ()
    """The instances' data when the first leader was elected, used for restarts with older data."""


# Copy-on-write helpers.


def with_agent(world: World, index: int, agent: Agent) -> World:
    """Return the state with the agent at `index` replaced."""
    agents = tuple(agent if i == index else old for i, old in enumerate(world.agents))
    return world._replace(agents=agents)


def with_instance(world: World, index: int, instance: ModelInstance) -> World:
    """Return the state with the instance at `index` replaced."""
    instances = tuple(instance if i == index else old for i, old in enumerate(world.instances))
    return world._replace(instances=instances)


def _shallow_copy(thing: Any) -> Any:
    twin = object.__new__(type(thing))
    twin.__dict__.update(thing.__dict__)
    return twin


def copy_instance(instance: ModelInstance) -> ModelInstance:
    """Return an independent copy of an instance."""
    twin: ModelInstance = _shallow_copy(instance)
    twin.restore(instance.snapshot())
    return twin


def copy_elector(elector: Elector) -> Elector:
    """Return an independent copy of an elector."""
    twin: Elector = _shallow_copy(elector)
    electorate: ElectionStateTracker = _shallow_copy(elector.election_state)
    electorate.trackers = {name: _copy_tracker(witness) for name, witness in electorate.trackers.items()}
    electorate._released_at = dict(electorate._released_at)
    twin.election_state = electorate
    twin._unreleasable = set(elector._unreleasable)
    twin._effects = []
    twin._term_writes = _shallow_copy(elector._term_writes)
    if elector.tenure is not None:
        twin.tenure = _copy_tenure(elector.tenure)
    return twin


def _copy_tracker(witness: ServerLeaseTracker) -> ServerLeaseTracker:
    twin = ServerLeaseTracker(*_tracker_fields(witness))
    twin.pending = dict(twin.pending)
    return twin


def _copy_tenure(tenure: LeaseTenure) -> LeaseTenure:
    twin = LeaseTenure(*_tenure_fields(tenure))
    twin.requested, twin.grants = set(twin.requested), dict(twin.grants)
    twin.refused, twin.unknown = set(twin.refused), set(twin.unknown)
    twin.deadline = tenure.deadline
    return twin


_tracker_fields = attrgetter(*ServerLeaseTracker.__dataclass_fields__)
_tenure_fields = attrgetter(*(each.name for each in fields(LeaseTenure) if each.init))
