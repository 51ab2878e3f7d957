"""Fault schedules for the Redlock comparison, drawn in advance so that both systems get identical faults.

Each row of the comparison has one kind of fault; the last rows combine two.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from random import Random
from typing import Any, Protocol

from tests.simulation.clock import BootClock
from tests.simulation.instance import EMPTY_SNAPSHOT
from tests.simulation.network import DIRECTIONS, Network, NetworkConditions
from tests.simulation.parameters import CLOCK_RATES
from tests.simulation.server import Server
from tests.simulation.timeline import LEASE_NS, TIMERS, Timeline

INSTANCES = tuple("12345")
NODES = tuple("ABC")
WARM_UP_NS = 2 * LEASE_NS
"""Initial period without faults or measurement, which excludes a new quorum's first election."""
LEASES = 20
"""Duration of fault injection and measurement, in leases."""
RATES = (0.1, 0.3, 0.8)
"""Faults per lease."""
SAVES = 2.5
"""Snapshots per lease, of all instances together."""
STEPS_MS = (5_000, 60_000, 3_600_000)
"""Sizes of the steps applied to a server's wall clock."""


class ComparedSystem(Protocol):
    """A simulation of one of the two compared systems."""

    time: Timeline
    network: Network
    servers: dict[str, Server]
    machines: Mapping[str, Any]
    """The nodes by name: `Node` or `RedlockNode`."""


@dataclass(frozen=True, slots=True)
class Fault:
    """One fault's time, target, duration and size. Each kind uses only some of the fields."""

    at: int
    kind: str
    node: str
    server: str
    lasts_ns: int
    soon_ns: int
    step_ms: int
    servers: tuple[str, ...]
    directions: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ComparisonRow:
    """One row of the comparison."""

    name: str
    kinds: tuple[str, ...] = ()
    late: tuple[float, ...] = (0.0,)
    lost: tuple[float, ...] = (0.0,)
    doubled: tuple[float, ...] = (0.0,)
    rates: tuple[int, ...] = (1000,)
    """Rates of the hosts' clocks, in thousandths."""


@dataclass(frozen=True, slots=True)
class FaultPlan:
    """The precomputed parameters and faults of one run."""

    seed: int
    ends_at: int
    clocks: tuple[BootClock, ...]
    starts: tuple[int, ...]
    weather: NetworkConditions
    faults: tuple[Fault, ...]


ROWS = (
    ComparisonRow("none"),
    ComparisonRow("message delay, up to 4 leases", late=(0.01, 0.05, 0.2)),
    ComparisonRow("message loss, 1 to 20 %", lost=(0.01, 0.1, 0.2)),
    ComparisonRow("message duplication, 1 to 20 %", doubled=(0.01, 0.1, 0.2)),
    ComparisonRow("pause of an agent", ("pause",)),
    ComparisonRow("crash of an agent", ("crash",)),
    ComparisonRow("reboot of a node", ("reboot",)),
    ComparisonRow("restart of an instance, data kept", ("restart",)),
    ComparisonRow("restart, data lost", ("restart empty",)),
    ComparisonRow("restart, data lost, after more than a TTL", ("restart late",)),
    ComparisonRow("restart, older data", ("save", "restart older")),
    ComparisonRow("older data in a running server", ("save", "roll back")),
    ComparisonRow("`FLUSHALL`", ("flush",)),
    ComparisonRow("eviction of the key", ("evict",)),
    ComparisonRow("server clock set forward", ("clock forward",)),
    ComparisonRow("server clock set back", ("clock back",)),
    ComparisonRow("hung instance", ("hang",)),
    ComparisonRow("partition", ("cut",)),
    ComparisonRow("partition, one way", ("cut one way",)),
    ComparisonRow("hosts' clocks off by 4.7 %", rates=CLOCK_RATES),
    ComparisonRow("all server clocks set back, and crash of an agent", ("clocks back", "crash")),
    ComparisonRow("partition, and hosts' clocks off by 4.7 %", ("cut",), rates=CLOCK_RATES),
)


def draw(row: ComparisonRow, seed: int, leases: int = LEASES) -> FaultPlan:
    """Draw the plan of one run, which is the same for both systems."""
    random = Random(f"{row.name} {seed}")
    doubled = random.choice(row.doubled) if len(row.doubled) > 1 else row.doubled[0]
    weather = NetworkConditions(
        late=random.choice(row.late),
        lost=random.choice(row.lost),
        doubled=doubled,
        requests_doubled=doubled,
    )
    clocks = tuple(BootClock(random.choice(row.rates), random.randrange(10**15)) for _ in NODES)
    starts = tuple(int(random.random() * LEASE_NS / 2) for _ in NODES)
    rate = random.choice(RATES)
    ends_at = WARM_UP_NS + leases * LEASE_NS
    faults = tuple(
        fault
        for kind in row.kinds
        for fault in _faults(random, kind, SAVES if kind == "save" else rate)
        if fault.at < ends_at
    )
    return FaultPlan(seed, ends_at, clocks, starts, weather, faults)


def _faults(random: Random, kind: str, rate: float) -> Iterator[Fault]:
    moment = WARM_UP_NS + int(random.expovariate(rate) * LEASE_NS)
    while moment < WARM_UP_NS + LEASES * LEASE_NS:
        lasts_ns = int(random.choice(TIMERS) * LEASE_NS * random.uniform(0.9, 1.1))
        soon_ns = int(random.random() * LEASE_NS / 10)
        yield Fault(
            at=moment,
            kind=kind,
            node=random.choice(NODES),
            server=random.choice(INSTANCES),
            lasts_ns=random.choice((lasts_ns, soon_ns)) if kind == "crash" else lasts_ns,
            soon_ns=soon_ns,
            step_ms=random.choice(STEPS_MS),
            servers=tuple(random.sample(INSTANCES, random.choice((1, 3, 4, 5)))),
            directions=_directions(random, kind),
        )
        moment += int(random.expovariate(rate) * LEASE_NS)


def _directions(random: Random, kind: str) -> tuple[str, ...]:
    """Draw the directions that a partition blocks, usually all."""
    if kind != "cut one way" and random.random() < 0.7:
        return DIRECTIONS
    return (random.choice(DIRECTIONS[:2]),)


def schedule_faults(contest: ComparedSystem, plan: FaultPlan) -> None:
    """Schedule the plan's network conditions and faults."""

    def worsen() -> None:
        contest.network.weather = plan.weather

    contest.time.at(WARM_UP_NS, worsen)
    for fault in plan.faults:
        contest.time.at(fault.at, _inject_fault, contest, fault)


def _inject_fault(contest: ComparedSystem, fault: Fault) -> None:
    server = contest.servers[fault.server]
    match fault.kind:
        case "pause":
            _pause(contest, fault)
        case "crash":
            contest.machines[fault.node].crash()
            contest.time.after(fault.lasts_ns, contest.machines[fault.node].start)
        case "reboot":
            contest.machines[fault.node].reboot()
            contest.time.after(fault.lasts_ns, contest.machines[fault.node].start)
        case "cut" | "cut one way":
            _cut(contest, fault)
        case "clocks back":
            for each in contest.servers.values():
                each.step_wall(-fault.step_ms)
        case "hang":
            server.hang()
            contest.time.after(fault.lasts_ns, server.go_on)
        case "restart late":
            _restart(
                contest, server, LEASE_NS * 11 // 10 + fault.soon_ns, lambda: server.restart(EMPTY_SNAPSHOT)
            )
        case "restart" | "restart empty" | "restart older":
            _restart(contest, server, fault.soon_ns, lambda: _start(server, fault.kind))
        case _:
            _inject_server_fault(server, fault)


def _pause(contest: ComparedSystem, fault: Fault) -> None:
    agent = contest.machines[fault.node].agent
    if agent is not None and not agent.frozen:
        agent.freeze()
        contest.time.after(fault.lasts_ns, agent.thaw)


def _cut(contest: ComparedSystem, fault: Fault) -> None:
    for name in fault.servers:
        contest.network.cut(fault.node, name, *fault.directions)
        contest.time.after(fault.lasts_ns, contest.network.mend, fault.node, name)


def _restart(contest: ComparedSystem, server: Server, down_ns: int, start: Callable[[], None]) -> None:
    if server.up:
        server.go_down()
        contest.time.after(down_ns, start)


def _start(server: Server, kind: str) -> None:
    """Restart the server with its current data, no data or its latest snapshot."""
    server.restart(
        None if kind == "restart" else EMPTY_SNAPSHOT if kind == "restart empty" else server.saved()
    )


def _inject_server_fault(server: Server, fault: Fault) -> None:
    match fault.kind:
        case "save":
            server.save()
        case "roll back":
            server.roll_back(server.saved())
        case "flush":
            server.flush()
        case "evict":
            server.evict("default")
        case "clock forward":
            server.step_wall(fault.step_ms)
        case "clock back":
            server.step_wall(-fault.step_ms)
        case _:
            raise AssertionError(fault.kind)
