"""A complete simulated cluster: servers, network, nodes and checkers."""

from collections.abc import Iterable

from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.quorum import JointQuorum
from tests.simulation.agent import Agent
from tests.simulation.clock import BootClock
from tests.simulation.machine import HostBehavior
from tests.simulation.network import Network
from tests.simulation.node import Node
from tests.simulation.promises import InvariantChecker
from tests.simulation.server import Server
from tests.simulation.timeline import LEASE_MS, LEASE_NS, WALL_MS, Timeline


def configuration(
    instances: Iterable[str], lease_ms: int = LEASE_MS, generation: int = 1
) -> QuorumCompatibilityKey:
    """Return the quorum configuration for an instance list and a lease."""
    return QuorumCompatibilityKey(generation, "+".join(instances), lease_ms)


class World:
    """All components of one simulation, and its timeline."""

    def __init__(
        self,
        seed: int,
        instances: tuple[str, ...],
        elections: tuple[str, ...] = ("default",),
        *,
        keeps_log: bool = False,
        checks_deadline: bool = True,
        agent_type: type[Agent] = Agent,
    ) -> None:
        self.time = Timeline(seed, keeps_log=keeps_log)
        self.random = self.time.random
        self.instances = instances
        self.elections = elections
        self.agent_type = agent_type
        self.network = Network(self.time)
        self.servers: dict[str, Server] = {}
        self.nodes: dict[str, Node] = {}
        self.promises = InvariantChecker(self.time, self.servers, checks_deadline=checks_deadline)

    def add_server(self, name: str, wall_ms: int = WALL_MS) -> Server:
        """Add a server that is reachable under its own name."""
        server = self.servers[name] = Server(self.network, name, wall_ms)
        self.network.destinations[name] = server
        return server

    def add_node(
        self,
        name: str,
        instances: tuple[str, ...] | None = None,
        *,
        clock: BootClock | None = None,
        priority: int = 100,
        wall_ms: int = WALL_MS,
        habits: HostBehavior | None = None,
    ) -> Node:
        """Add a node without starting its agent."""
        names = instances or self.instances
        node = self.nodes[name] = Node(
            name=name,
            network=self.network,
            promises=self.promises,
            elections=self.elections,
            voters=JointQuorum((names,)),
            configuration=configuration(names),
            clock=clock or BootClock(),
            priority=priority,
            wall_ms=wall_ms,
            habits=habits or HostBehavior(),
            agent_type=self.agent_type,
        )
        return node

    def move_node(self, name: str, instances: tuple[str, ...]) -> None:
        """Change a node's instance list, effective at its next start."""
        node = self.nodes[name]
        node.voters, node.configuration = JointQuorum((instances,)), configuration(instances)

    @property
    def agents(self) -> list[Agent]:
        """Return the running agents."""
        return [node.agent for node in self.nodes.values() if node.agent is not None]

    def leader(self, election: str | None = None) -> Agent | None:
        """Return the current leader, if any."""
        return self.promises.leader(election or self.elections[0])

    def is_led(self) -> bool:
        """Return whether every election currently has a leader."""
        return all(self.promises.leader(election) is not None for election in self.elections)

    def sample(self) -> None:
        """Check every agent's leadership status now."""
        self.promises.sample(self.agents, self.elections)

    def run_leases(self, leases: float) -> None:
        """Run the simulation for the given number of leases."""
        self.time.run_until(self.time.now + int(leases * LEASE_NS))
