"""A forgotten node that rejoins two quorum change steps behind, which rule R10 must exclude.

The fault is injected only where R10 guarantees this: no instance has lost data, every node runs the newest
step, and every majority of the late node's own list includes an instance that stores that step.
"""

from collections.abc import Callable

from leader.election.rules.quorum import majority
from tests.simulation.changes import QuorumChangeDriver, QuorumStep
from tests.simulation.node import Node
from tests.simulation.parameters import MISCONFIGURED_NODE
from tests.simulation.timeline import LEASE_NS
from tests.simulation.world import World


class LateNode:
    """Fault injector that runs an outdated node for a few leases at a time."""

    def __init__(
        self, world: World, changes: QuorumChangeDriver, if_raging: Callable[[Callable[[], None]], None]
    ) -> None:
        self.world = world
        self._changes = changes
        self._if_raging = if_raging
        self._node: Node | None = None

    def come(self) -> bool:
        """Start the node, and disconnect the leader from its spare instances so they are easy to take."""
        changes, world = self._changes, self.world
        step = changes.outdated
        if step is None or changes.waits or not changes.is_everywhere() or not self._is_kept_out(step):
            return False
        if step.configuration.generation > changes.newest.configuration.generation - 2:
            return False
        world.network.forget_late_messages()
        leader = world.leader()
        if leader is not None:
            for name in self._spare(step):
                world.network.cut(leader.place, name)
        changes.waits = True
        self._node = node = world.add_node(MISCONFIGURED_NODE, step.voters.lists[0])
        node.voters, node.configuration = step.voters, step.configuration
        node.start()
        world.time.after(int(world.random.uniform(1.5, 4) * LEASE_NS), self._if_raging, self.leave)
        return True

    def leave(self) -> None:
        """Stop the node and remove it from the simulation and the registries."""
        if self._node is None:
            return
        self._changes.waits = False
        self._node.crash()
        self._node = None
        del self.world.nodes[MISCONFIGURED_NODE]
        for server in self.world.servers.values():
            server.model.registry.pop(MISCONFIGURED_NODE, None)
        for place in self.world.nodes:
            self.world.network.mend(place, *self.world.servers)

    def _is_kept_out(self, step: QuorumStep) -> bool:
        """Return whether, in one of `step`'s lists, every majority has an instance at the newest step."""
        newest = self._changes.newest.configuration
        knowing = {
            name for name, server in self.world.servers.items() if server.model.configuration == newest
        }
        return any(len(set(names) - knowing) < majority(len(names)) for names in step.voters.lists)

    def _spare(self, step: QuorumStep) -> list[str]:
        """Return instances of `step` that the newest quorum can afford to lose all at once."""
        newest, spared = self._changes.newest.voters, list[str]()
        for name in step.voters.instances:
            rest = [other for other in newest.instances if other not in (*spared, name)]
            if name in newest.instances and newest.spare_votes(rest) >= 0:
                spared.append(name)
        return spared
