"""Seeded scheduling of faults in rounds, each followed by a recovery period.

Targets are chosen in advance, except for the leader, which is looked up when the fault begins. Faults with
the same target never run at once: the later one waits.
"""

import subprocess
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from random import Random
from shutil import which
from typing import TypeVar

from leader.errors import RedisServerUnusableError
from tests.chaos import faults_agents, faults_links, faults_memory, faults_servers
from tests.chaos.changes import Operator
from tests.chaos.clocks import COMPILER
from tests.chaos.history import CHANGED
from tests.chaos.kinds import KINDS, FaultTarget, Kind, ServerEffect, ServerScope, TargetType
from tests.chaos.lab import NODES, Lab
from tests.chaos.redis import RedisErrorReply

T = TypeVar("T")
MODULES = (faults_agents, faults_links, faults_memory, faults_servers)
"""Imported to register their faults."""

LEADER = "the leader"
LEADER_SHARE = 0.5
"""Probability that an agent or network fault targets the leader."""
ROUND_S = 4.0
"""All faults of a round are scheduled to begin within this time."""
MAX_FAULTS = 5
LEASES = (0.02, 0.1, 0.25, 1 / 3, 0.5, 0.9, 1.0, 1.1, 2.0, 3.0)
"""Fault durations in leases, chosen around the protocol's intervals."""


@dataclass(frozen=True, slots=True)
class PlannedFault:
    """A scheduled fault: start and duration in seconds, kind and targets."""

    at_s: float
    for_s: float
    kind: Kind
    nodes: tuple[str, ...]
    servers: tuple[int, ...]
    seed: str
    """Seed for the fault's other parameters."""

    def __str__(self) -> str:
        whom = [*self.nodes, *(f"server {number + 1}" for number in self.servers)]
        return f"{self.at_s:.2f} s: {self.kind.name} for {self.for_s:.2f} s, {' '.join(whom)}"


def kinds_for(harm: ServerEffect, *, clocks: bool) -> list[Kind]:
    """Return the fault kinds compatible with `harm`, including clock faults only if `clocks` is set."""
    wanted = {ServerEffect.NONE, ServerEffect.AHEAD, harm}
    return [kind for kind in KINDS.values() if kind.harm in wanted and (clocks or not kind.needs_clock)]


def possible_kinds() -> set[str]:
    """Return the names of all fault kinds available on this machine."""
    clocks = which(COMPILER) is not None
    return {
        kind.name
        for harm in (ServerEffect.FORGETS, ServerEffect.LIES)
        for kind in kinds_for(harm, clocks=clocks)
    }


class Deck:
    """Fault kinds in seeded random order; none repeats until all have been drawn."""

    def __init__(self, kinds: Sequence[Kind], seed: str) -> None:
        self._kinds = kinds
        self._random = Random(seed)
        self._left: list[Kind] = []

    def draw(self) -> Kind:
        """Return the next fault kind."""
        if not self._left:
            self._left = self._random.sample(self._kinds, len(self._kinds))
        return self._left.pop()


def plan_round(seed: str, deck: Deck, servers: int, lease_ms: int) -> list[PlannedFault]:
    """Plan one round of faults from the deck, sorted by start time."""
    random = Random(seed)
    chosen = [draw(random, deck.draw(), servers, lease_ms) for _ in range(random.randint(1, MAX_FAULTS))]
    return sorted(chosen, key=lambda fault: fault.at_s)


def draw(random: Random, kind: Kind, servers: int, lease_ms: int) -> PlannedFault:
    """Plan one fault of the given kind."""
    nodes = drawn_nodes(random, kind)
    numbers = () if kind.on is TargetType.AGENT else drawn_servers(random, kind.share, servers)
    leases = max(kind.least_leases, min(random.choice(LEASES), kind.longest_leases)) * random.uniform(
        0.9, 1.1
    )
    at_s, own_seed = random.uniform(0, ROUND_S), str(random.random())
    return PlannedFault(at_s, leases * lease_ms / 1000, kind, nodes, numbers, own_seed)


def drawn_nodes(random: Random, kind: Kind) -> tuple[str, ...]:
    """Choose a fault's target nodes."""
    if kind.on is TargetType.SERVER:
        return ()
    if random.random() < LEADER_SHARE:
        return (LEADER,)
    return random_subset(
        random, NODES[:-1] if kind.spares_one else NODES, 1 if kind.on is TargetType.AGENT else len(NODES)
    )


def drawn_servers(random: Random, share: ServerScope, servers: int) -> tuple[int, ...]:
    """Choose a fault's target servers."""
    match share:
        case ServerScope.ONE:
            return (random.randrange(servers),)
        case ServerScope.MAJORITY:
            return tuple(random.sample(range(servers), servers // 2 + 1))
        case ServerScope.SOME:
            return random_subset(random, range(servers), servers)


def random_subset(random: Random, of: Sequence[T], most: int) -> tuple[T, ...]:
    """Sample one to `most` items, favoring both extremes."""
    return tuple(random.sample(list(of), random.choice((1, random.randint(1, most), most))))


def touches(kind: Kind, aim: FaultTarget) -> list[str]:
    """Return the resources that the fault needs exclusively."""
    match kind.on:
        case TargetType.AGENT:
            return [f"agent:{aim.node}"]
        case TargetType.SERVER:
            only_one = ["the one clock that is ahead"] if kind.harm is ServerEffect.AHEAD else []
            return [f"server:{number}" for number in aim.numbers] + only_one
        case TargetType.LINK:
            return [f"link:{node}:{number}" for node in aim.nodes for number in aim.numbers]


class Nemesis:
    """Run rounds of faults in a lab."""

    def __init__(
        self, lab: Lab, seed: str, only: Sequence[str] = (), operator: Operator | None = None
    ) -> None:
        """Use the fault kinds in `only`, or all if empty; `operator` acts once per round."""
        self.troubles: list[str] = []
        """Messages about faults that could not be injected or healed; these are errors of the lab."""
        self._lab = lab
        self._seed = seed
        self._decks = {
            harm: Deck(
                [
                    kind
                    for kind in kinds_for(harm, clocks=lab.shim is not None)
                    if kind.name in (only or KINDS)
                ],
                f"{seed}:{harm.name}",
            )
            for harm in (ServerEffect.FORGETS, ServerEffect.LIES)
        }
        self._operator = operator
        self._asks = Random(seed)
        self._taken: set[str] = set()
        self._given_back = threading.Condition()
        self._never = threading.Event()

    def play(self, number: int, harm: ServerEffect) -> None:
        """Run one round of faults compatible with `harm`, and wait until all are healed."""
        shape, deck = self._lab.shape, self._decks[harm]
        act = plan_round(f"{self._seed}:{number}", deck, len(self._lab.servers), shape.lease_ms)
        self._lab.timeline.tell(f"act {number}: {'; '.join(map(str, act))}")
        threads = [threading.Thread(target=self._play, args=(fault,)) for fault in act]
        if self._operator is not None:
            threads.append(threading.Thread(target=self._operate, args=(self._operator,)))
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def _play(self, fault: PlannedFault) -> None:
        """Inject one fault once its targets are free."""
        self._never.wait(fault.at_s)
        aim = self._aim(fault)
        wanted = touches(fault.kind, aim)
        with self._holding(wanted), self._told(str(fault)):
            self._befall(fault, aim, wanted)

    def _operate(self, operator: Operator) -> None:
        """Apply the current quorum step to one node, or check whether the next step may begin."""
        node = operator.next_node
        if node is None:
            with self._told("leader quorum"):
                operator.ask(self._lab.nodes[self._asks.choice(NODES)])
            return
        wanted = [f"agent:{node}"]
        with self._holding(wanted), self._told(f"{node} is brought to {operator.step.generation}"):
            with self._lab.timeline.spell(CHANGED, wanted, ()):
                operator.bring(node)

    def finish(self) -> None:
        """Complete any quorum change in progress."""
        if self._operator is not None:
            with self._told("the change of the quorum"):
                self._operator.finish()

    @contextmanager
    def _told(self, what: str) -> Iterator[None]:
        """Record a failure in the block as a lab error."""
        try:
            yield
        except (
            OSError,
            AssertionError,
            RedisErrorReply,
            RedisServerUnusableError,
            subprocess.TimeoutExpired,
        ) as error:
            self.troubles.append(f"{what}: {type(error).__name__}: {error}")
            self._lab.timeline.tell(f"trouble: {self.troubles[-1]}")

    def _befall(self, fault: PlannedFault, aim: FaultTarget, wanted: Sequence[str]) -> None:
        harmed = [] if fault.kind.harm is ServerEffect.NONE else aim.numbers
        with self._lab.timeline.spell(fault.kind.name, wanted, harmed), fault.kind.play(aim):
            self._never.wait(fault.for_s)

    def _aim(self, fault: PlannedFault) -> FaultTarget:
        """Resolve the fault's targets, using a random node if the leader is absent or exempt."""
        random = Random(fault.seed)
        names = list(fault.nodes)
        if names == [LEADER]:
            leader = self._lab.leader()
            is_there = leader is not None and not (fault.kind.spares_one and leader.name == NODES[-1])
            names = [leader.name if leader is not None and is_there else random.choice(NODES[:-1])]
        servers = [self._lab.servers[number] for number in fault.servers]
        return FaultTarget(self._lab, [self._lab.nodes[name] for name in names], servers, random)

    @contextmanager
    def _holding(self, wanted: Sequence[str]) -> Iterator[None]:
        """Lock the resources for the duration of the block."""
        with self._given_back:
            self._given_back.wait_for(lambda: not self._taken.intersection(wanted))
            self._taken.update(wanted)
        try:
            yield
        finally:
            with self._given_back:
                self._taken.difference_update(wanted)
                self._given_back.notify_all()
