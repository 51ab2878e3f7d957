"""Scripted multi-step faults, for protocol traces that random faults reach too rarely."""

from collections.abc import Callable

from leader.election.rules.calls import LeaseState
from tests.simulation.instance import EMPTY_SNAPSHOT
from tests.simulation.node import Node
from tests.simulation.parameters import SPARE
from tests.simulation.timeline import LEASE_NS
from tests.simulation.world import World

IfFaultsActive = Callable[[Callable[[], None]], None]


class ScriptedFaults:
    """The scripted faults of one simulation; at most one is active."""

    def __init__(self, world: World, if_raging: IfFaultsActive) -> None:
        self.world = world
        self._if_raging = if_raging
        self._on_stage = False
        self._moved: Node | None = None
        """The node that was started with a different instance list."""

    def end(self) -> None:
        """End the active scripted fault."""
        self._on_stage = False
        if self._moved is not None:
            self._moved.crash()
            self.world.move_node(self._moved.place, self.world.instances)
            self._moved = None

    def _nodes(self) -> list[Node]:
        return [n for n in self.world.nodes.values() if n.priority and n.place == n.name and n.name != "Z"]

    def _after(self, leases: float, action: Callable[[], None]) -> None:
        self.world.time.after(int(leases * LEASE_NS), self._if_raging, action)

    # A repeated term: trace 11.

    def relay(self) -> bool:
        """Elect one node with two of three instances, then another after their shared one loses its data."""
        world = self.world
        if len(world.instances) != 3 or self._on_stage:
            return False
        self._on_stage = True
        nodes, names = self._nodes(), world.random.sample(world.instances, 3)
        for node in world.nodes.values():
            node.reboot()
        world.servers[names[2]].go_down()
        world.random.shuffle(nodes)
        nodes[0].start()
        self._after(world.random.uniform(1.3, 2.3), lambda: self._second_node(nodes, names))
        return True

    def _second_node(self, nodes: list[Node], names: list[str]) -> None:
        first, shared, other = (self.world.servers[name] for name in names)
        nodes[0].crash()
        first.go_down()
        shared.restart(EMPTY_SNAPSHOT)
        other.restart()
        nodes[-1].start()
        self._after(self.world.random.uniform(1.3, 2.3), self._all_back)

    def _all_back(self) -> None:
        self._on_stage = False
        for node in self.world.nodes.values():
            node.start()
        for server in self.world.servers.values():
            if not server.up:
                server.restart()

    # A restart with another list: trace 6.

    def move(self) -> bool:
        """Restart a leader with two old instances and a new one, while others lead with the other three."""
        world = self.world
        leader = world.leader()
        node = next((node for node in self._nodes() if node.agent is leader), None)
        if len(world.instances) != 5 or node is None or self._on_stage:
            return False
        self._on_stage = True
        node.crash()
        kept = tuple(world.random.sample(world.instances, 2))
        for other in world.nodes.values():
            for name in kept:
                world.network.cut(other.place, name)
        self._after(world.random.uniform(1.2, 1.6), lambda: self._come_back(node, kept))
        return True

    def _come_back(self, node: Node, kept: tuple[str, ...]) -> None:
        world = self.world
        if node.agent is not None or not all(self._is_held_by(node, name) for name in kept):
            self._move_back(node, kept)
            return
        world.network.forget_late_messages()
        for name in kept:
            world.servers[name].evict(None)
            world.network.mend(node.place, name)
        world.move_node(node.place, (*kept, SPARE))
        self._moved = node
        node.start()
        self._after(0.4, lambda: self._move_back(node, kept))

    def _is_held_by(self, node: Node, name: str) -> bool:
        """Return whether the instance records the node as holder of every election, so it can only resume.

        A record released in the meantime can be taken with any list once the stored configuration is lost.
        """
        records = [self.world.servers[name].model.records.get(election) for election in self.world.elections]
        holders = [record.holder for record in records if record and record.state is LeaseState.HELD]
        return len(holders) == len(records) and all(
            holder and holder.node == node.place for holder in holders
        )

    def _move_back(self, node: Node, kept: tuple[str, ...]) -> None:
        self._on_stage = False
        node.crash()
        self.world.move_node(node.place, self.world.instances)
        self._moved = None
        for other in self.world.nodes.values():
            for name in kept:
                self.world.network.mend(other.place, name)
        node.start()
