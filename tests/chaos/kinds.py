"""The registry of fault kinds, with their names, targets and injectors.

A fault is a context manager that injects on entry and heals on exit. The nemesis schedules and combines them.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from enum import Enum, auto
from random import Random
from typing import TypedDict, Unpack

from tests.chaos.lab import Lab
from tests.chaos.node import LabNode
from tests.chaos.servers import Server
from tests.chaos.service import LabService


class TargetType(Enum):
    """The type of a fault's target. A target has at most one fault at a time."""

    AGENT = auto()
    """One agent's process or its resources."""
    SERVICE = auto()
    """One node's `leader run --service` or its daemon."""
    SERVER = auto()
    """One server or several."""
    LINK = auto()
    """The network between some nodes and some servers."""


class ServerEffect(Enum):
    """A fault's effect on server state. FORGETS and LIES never occur in the same half of a run."""

    NONE = auto()
    FORGETS = auto()
    """The server may lose data."""
    LIES = auto()
    """The server's wall clock may be behind, or a majority of clocks ahead."""
    AHEAD = auto()
    """Only this server's wall clock may be ahead. Compatible with FORGETS and LIES."""


class ServerScope(Enum):
    """The number of servers that a fault affects."""

    SOME = auto()
    ONE = auto()
    MAJORITY = auto()
    """The smallest majority."""


@dataclass(frozen=True, slots=True)
class FaultTarget:
    """A fault's targets, and a random generator for its other parameters."""

    lab: Lab
    nodes: Sequence[LabNode]
    servers: Sequence[Server]
    random: Random

    @property
    def node(self) -> LabNode:
        """Return the target of a single-node fault."""
        return self.nodes[0]

    @property
    def service(self) -> LabService:
        """Return the service of a single-node fault's target."""
        return self.lab.services[self.node.name]

    @property
    def numbers(self) -> list[int]:
        """Return the numbers of the target servers."""
        return [server.number for server in self.servers]


FaultInjector = Callable[[FaultTarget], Iterator[None]]


@dataclass(frozen=True, slots=True)
class FaultKind:
    """One kind of fault."""

    name: str
    on: TargetType
    play: Callable[[FaultTarget], AbstractContextManager[None]]
    effect: ServerEffect = ServerEffect.NONE
    least_leases: float = 0.0
    longest_leases: float = 3.0
    share: ServerScope = ServerScope.SOME
    spares_one: bool = False
    """Never targets the last node, so that one agent process lasts the whole run."""
    needs_clock: bool = False
    """Changes a process's wall clock, which requires a compiler."""
    needs_service: bool = False
    leader_share: float = 0.5
    """Probability that a fault of some nodes targets the leader."""


class FaultOptions(TypedDict, total=False):
    """Optional attributes of a fault kind."""

    least_leases: float
    longest_leases: float
    share: ServerScope
    spares_one: bool
    needs_clock: bool
    needs_service: bool
    leader_share: float


KINDS: dict[str, FaultKind] = {}


def kind(
    name: str,
    on: TargetType,
    effect: ServerEffect = ServerEffect.NONE,
    **more: Unpack[FaultOptions],
) -> Callable[[FaultInjector], FaultInjector]:
    """Register a fault under this name."""

    def register(play: FaultInjector) -> FaultInjector:
        assert name not in KINDS, name
        more.setdefault("needs_service", on is TargetType.SERVICE)
        KINDS[name] = FaultKind(name, on, contextmanager(play), effect, **more)
        return play

    return register
