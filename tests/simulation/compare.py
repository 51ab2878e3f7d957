"""A comparison of Redlock and this project under the same faults: `python -m tests.simulation.compare`.

Each row is one kind of fault. Each run has five instances, three candidates and twenty leases of faults from
one seed, identical for both systems. The table is deterministic for a given number of seeds.
"""

import argparse
import math
import sys
from collections.abc import Iterator
from dataclasses import dataclass

from tests.simulation.agent import Agent
from tests.simulation.clock import BootClock
from tests.simulation.network import Network
from tests.simulation.promises import InvariantChecker
from tests.simulation.redlock import RedlockClient
from tests.simulation.redlock_faults import (
    INSTANCES,
    LEASES,
    NODES,
    ROWS,
    WARM_UP_NS,
    ComparedSystem,
    ComparisonRow,
    FaultPlan,
    draw,
    schedule_faults,
)
from tests.simulation.redlock_instance import LockServer
from tests.simulation.redlock_summary import LeadershipTotals
from tests.simulation.server import Server
from tests.simulation.timeline import Timeline
from tests.simulation.world import World

SEEDS = 20
HEADER = (
    "fault",
    "runs",
    "two leaders, Redlock",
    "two leaders, `leader`",
    "a leader, Redlock",
    "a leader, `leader`",
)


@dataclass(frozen=True, slots=True)
class LeadershipFractions:
    """The fractions of one run's time with a leader and with two leaders."""

    led: float
    twice_led: float


class RedlockNode:
    """A machine with one Redlock client at a time."""

    def __init__(self, name: str, clock: BootClock, network: Network, account: LeadershipTotals) -> None:
        self.name, self.clock, self.network, self.account = name, clock, network, account
        self.agent: RedlockClient | None = None

    def start(self) -> None:
        """Start a client, if none runs."""
        if self.agent is None:
            self.agent = RedlockClient(self.name, INSTANCES, self.clock, self.network, self.account)
            self.agent.start()

    def crash(self) -> None:
        """Kill the client."""
        if self.agent is not None:
            self.agent.die()
            self.agent = None

    def reboot(self) -> None:
        """Reboot the machine, which equals a crash because the client has no state on disk."""
        self.crash()


class RedlockSimulation:
    """A simulated Redlock cluster."""

    def __init__(self, plan: FaultPlan) -> None:
        self.time = Timeline(plan.seed)
        self.network = Network(self.time)
        self.account = LeadershipTotals(self.time, WARM_UP_NS)
        self.servers: dict[str, Server] = {name: LockServer(self.network, name) for name in INSTANCES}
        self.network.destinations.update(self.servers)
        self.machines = {
            name: RedlockNode(name, clock, self.network, self.account)
            for name, clock in zip(NODES, plan.clocks, strict=True)
        }


class RecordingChecker(InvariantChecker):
    """An invariant checker that also records leadership time."""

    def __init__(self, world: World, account: LeadershipTotals) -> None:
        super().__init__(world.time, {**world.servers})
        self._account = account

    def look(self, agent: Agent, election: str) -> None:
        """Record until when an agent considers itself the leader, and check the invariants."""
        elector, now = agent.electors[election], agent.now
        until = agent.clock.when(now + elector.remaining_ns(now)) if elector.leads(now) else self.time.now
        self._account.note(agent.place, until)
        super().look(agent, election)

    def agent_died(self, agent: Agent) -> None:
        """Record that a dead agent no longer leads."""
        self._account.note(agent.place, self.time.now)
        super().agent_died(agent)


class LeaderSimulation:
    """A simulated cluster of this project, with all its checkers."""

    def __init__(self, plan: FaultPlan) -> None:
        self.world = World(plan.seed, INSTANCES)
        self.time, self.network, self.servers = self.world.time, self.world.network, self.world.servers
        for name in INSTANCES:
            self.world.add_server(name)
        self.account = LeadershipTotals(self.time, WARM_UP_NS)
        self.world.promises = RecordingChecker(self.world, self.account)
        for name, clock in zip(NODES, plan.clocks, strict=True):
            self.world.add_node(name, clock=clock)
        self.machines = self.world.nodes


SYSTEMS: tuple[type[RedlockSimulation | LeaderSimulation], ...] = (RedlockSimulation, LeaderSimulation)


def begin(contest: ComparedSystem, plan: FaultPlan) -> None:
    """Schedule each candidate's start."""
    for name, moment in zip(NODES, plan.starts, strict=True):
        contest.time.at(moment, contest.machines[name].start)


def run(
    system: type[RedlockSimulation | LeaderSimulation], row: ComparisonRow, seed: int, leases: int = LEASES
) -> LeadershipFractions:
    """Simulate one system with one seed. An invariant violation by this project raises an exception."""
    plan = draw(row, seed, leases)
    contest = system(plan)
    begin(contest, plan)
    schedule_faults(contest, plan)
    contest.time.run_until(plan.ends_at)
    contest.account.count()
    counted_ns = plan.ends_at - WARM_UP_NS
    return LeadershipFractions(contest.account.led_ns / counted_ns, contest.account.twice_led_ns / counted_ns)


@dataclass(frozen=True, slots=True)
class ComparisonResult:
    """One table row. Per system: the runs with two leaders, and the fraction of time with a leader."""

    name: str
    runs: int
    twice: tuple[int, ...]
    led: tuple[float, ...]

    def __str__(self) -> str:
        shares = (f"{math.floor(1000 * share) / 10:.1f} %" for share in self.led)
        return f"| {' | '.join((self.name, str(self.runs), *map(str, self.twice), *shares))} |"


def measure(row: ComparisonRow, seeds: int, leases: int = LEASES) -> ComparisonResult:
    """Compute one row from `seeds` runs of each system."""
    results = [[run(system, row, seed, leases) for seed in range(seeds)] for system in SYSTEMS]
    return ComparisonResult(
        row.name,
        seeds,
        tuple(sum(result.twice_led > 0 for result in of_one) for of_one in results),
        tuple(sum(result.led for result in of_one) / seeds for of_one in results),
    )


def table(seeds: int, leases: int = LEASES) -> Iterator[str]:
    """Yield the lines of the Markdown table as they are computed."""
    yield f"| {' | '.join(HEADER)} |"
    yield f"| --- |{' ---: |' * (len(HEADER) - 1)}"
    for row in ROWS:
        yield str(measure(row, seeds, leases))


def main() -> None:
    """Print the table."""
    parser = argparse.ArgumentParser(description="Compare Redlock with this project, fault by fault.")
    parser.add_argument("--seeds", type=int, default=SEEDS, help=f"runs per row and system (default {SEEDS})")
    for line in table(parser.parse_args().seeds):
        sys.stdout.write(f"{line}\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
