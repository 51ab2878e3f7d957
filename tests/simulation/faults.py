"""The faults of the lease simulation. Each is injected once and reverted after a delay."""

from collections.abc import Callable, Sequence

from leader.election.rules.calls import ObserveLease, RenewLease
from leader.election.rules.events import (
    ElectorEffect,
    LeadershipEndCause,
    LeadershipEnded,
    LeadershipGained,
    SaveLeaseHolder,
    SaveTerm,
    SendLeaseRequest,
)
from tests.simulation.changes import QuorumChangeDriver
from tests.simulation.instance import EMPTY_SNAPSHOT
from tests.simulation.instance_faults import InstanceFaultInjector
from tests.simulation.late_node import LateNode
from tests.simulation.network import DIRECTIONS, Destination, InFlightRequest
from tests.simulation.node import Node
from tests.simulation.parameters import (
    CHANGE,
    DRAIN,
    JOB,
    LATE,
    MISCONFIGURED_NODE,
    POWER_CUT,
    RELOAD,
    SimulationParameters,
)
from tests.simulation.plays import ScriptedFaults
from tests.simulation.server import Server
from tests.simulation.timeline import LEASE_NS
from tests.simulation.world import World

HOUR_MS = 3_600_000


FAULT_MULTIPLIERS = {"LeadershipGained": 5, "LeadershipEnded": 5}
"""Multipliers of the fault probability before rare effects."""


class FaultInjector(InstanceFaultInjector):
    """The fault injector of one simulation. The recovery phase reverts any faults that remain."""

    def __init__(self, world: World, climate: SimulationParameters) -> None:
        super().__init__(world)
        self.climate = climate
        self.plays = ScriptedFaults(world, self.if_raging)
        self.changes = QuorumChangeDriver(world, climate.instances)
        self.late = LateNode(world, self.changes, self.if_raging)
        self._swapped = ""
        self._kinds = self._by_name()

    def happen(self, fault: str) -> None:
        """Inject the named fault, if it is possible now."""
        if self._kinds[fault]() is not False:
            self.time.count(f"fault: {fault}")

    def _by_name(self) -> dict[str, Callable[[], bool | None]]:
        return {
            "freeze": lambda: self._freeze(self._victim()),
            "crash": lambda: self._crash(self._victim()),
            "reboot": self._reboot,
            "stop": self._stop,
            RELOAD: self._reload,
            DRAIN: self._drain,
            JOB: self._begin_job,
            "step down": self._step_down,
            "ask to step down": self._ask_to_step_down,
            "pause": self._pause,
            "unfit": self._unfit,
            "another priority": self._another_priority,
            "full disk": self._fill_disk,
            "copy": self._copy,
            "restart with all data": lambda: self._server().restart(),
            "restart with older data": self._restart_older,
            "restart with no data": lambda: self._server().restart(EMPTY_SNAPSHOT),
            "flush": lambda: self._server().flush(),
            "evict": self._evict,
            "roll back": self._roll_back,
            "another id": lambda: self._server().change_id(),
            "hang": lambda: self._hang(self._server()),
            "down": self._go_down,
            "ineligible": self._ineligible,
            "clock step": self._step_clock,
            "liar": lambda: self._server().lie(self.random.choice(self.world.elections)),
            "cut": lambda: self._cut(self._victim().place, [self._server().name]),
            "cut one way": self._cut_one_way,
            "isolate": lambda: self._isolate(self._victim()),
            "swap address": self._swap_address,
            "misdirect": self._misdirect,
            "relay": self.plays.relay,
            "move": self.plays.move,
            CHANGE: self.changes.happen,
            LATE: self.late.come,
            POWER_CUT: self._cut_power,
        }

    def later(self, action: Callable[[], object]) -> None:
        """Schedule a fault's reversal, which is skipped during a recovery phase."""
        self.time.after(self.time.cruel_ns(), self.if_raging, action)

    def _victim(self) -> Node:
        """Pick the leader's node half of the time, and otherwise a random node."""
        leader = self.world.leader(self.random.choice(self.world.elections))
        nodes = list(self.world.nodes.values())
        if leader is not None and self.random.random() < 0.5:
            return next(node for node in nodes if node.agent is leader)
        return self.random.choice(nodes)

    # Node faults.

    def _freeze(self, node: Node) -> bool:
        agent = node.agent
        if agent is None or agent.frozen:
            return False
        agent.freeze()
        self.later(agent.thaw)
        return True

    def _crash(self, node: Node) -> None:
        node.crash()
        self._start_later(node)

    def _start_later(self, node: Node) -> None:
        """Restart the node's agent, either almost immediately or around the expiry of its lease."""

        def start() -> None:
            if self.world.nodes.get(node.place) is node:
                node.start()

        if self.random.random() < 0.5:
            self.time.after(int(self.random.random() * LEASE_NS / 10), self.if_raging, start)
        else:
            self.later(start)

    def _reboot(self) -> None:
        node = self._victim()
        node.reboot()
        if self.random.random() < 0.3:
            node.disk.runtime = ""
        self._start_later(node)

    def _stop(self) -> None:
        node = self._victim()
        node.stop()
        self._start_later(node)

    def _reload(self) -> None:
        """Reload an agent, which usually keeps all its elections and otherwise a random subset."""
        elections = self.world.elections
        keeps = (
            elections if self.random.random() < 0.7 else [e for e in elections if self.random.random() < 0.5]
        )
        self._victim().reload(keeps)

    def _step_down(self) -> None:
        victim, successor = self._victim(), self.random.choice((None, "A", "B"))
        self._announce(successor)
        victim.step_down(successor)

    def _pause(self) -> None:
        node = self._victim()
        node.allow(allowed=False)
        self.later(lambda: node.allow(allowed=True))

    def _ask_to_step_down(self) -> None:
        victim, successor = self._victim(), self.random.choice((None, "A", "B", "C"))
        self._announce(successor)
        victim.ask_to_step_down(successor)

    def _drain(self) -> None:
        """Request a drain, which often overlaps with another client's."""
        election, to = self.random.choice(self.world.elections), self.random.choice((None, None, "A", "B"))
        self._victim().drain(election, self.time.cruel_ns(), to)

    def _begin_job(self) -> None:
        node = self._victim()
        begin = self.random.choice((node.begin_job, node.begin_job, node.begin_run))
        begin(self.random.choice(self.world.elections), self.time.cruel_ns())

    def _announce(self, successor: str | None) -> None:
        """Announce a hand-over to the successor, whether or not it then happens."""
        if successor in self.world.nodes:
            self.world.nodes[successor].announce()

    def _unfit(self) -> None:
        node = self._victim()
        node.turn(fit=False)
        self.later(lambda: node.turn(fit=True))

    def _another_priority(self) -> None:
        """Restart a node with another priority; one candidate is always left."""
        node = self._victim()
        node.priority = self.random.choice((50, 100, 200) if node.name == "A" else (0, 50, 100, 200))
        node.crash()
        self._start_later(node)

    def _fill_disk(self) -> None:
        disk = self._victim().disk
        full = self.random.choice(((False, False), (True, False), (False, True)))
        disk.terms_writable, disk.runtime_writable = full

        def empty() -> None:
            disk.terms_writable = disk.runtime_writable = True

        self.later(empty)

    def _copy(self) -> bool:
        """Run a temporary clone of a node, including its runtime directory."""
        original = self._victim()
        place = f"{original.name}'"
        if (
            place in self.world.nodes
            or original.place != original.name
            or original.name == MISCONFIGURED_NODE
        ):
            return False
        copy = self.world.nodes[place] = original.copied(place)
        copy.start()
        self.later(lambda: self._remove(place))
        return True

    def _remove(self, place: str) -> None:
        node = self.world.nodes.pop(place, None)
        if node is not None:
            node.crash()

    def remove_copies(self) -> None:
        """Remove all cloned nodes."""
        for place in [node.place for node in self.world.nodes.values() if node.place != node.name]:
            self._remove(place)

    # Instance faults.

    def start_server(self, server: Server) -> None:
        """Start a stopped server, with all its data or an older snapshot."""
        keeps = self.climate.keeps_data or self.random.random() < 0.5
        server.restart(None if keeps else server.older())

    def _cut_power(self) -> None:
        """Restart a majority of instances and some nodes together; the instances often lose all data."""
        servers, all_is_lost = list(self.world.servers.values()), self.random.random() < 0.5
        for server in self.random.sample(servers, self.random.randint(len(servers) // 2 + 1, len(servers))):
            server.restart(EMPTY_SNAPSHOT if all_is_lost else server.older())
        for node in self.world.nodes.values():
            if self.random.random() < 0.5:
                node.reboot()
                self._start_later(node)

    def _evict(self) -> None:
        self._server().evict(self.random.choice((None, *self.world.elections)))

    def _step_clock(self) -> bool:
        """Step a server's wall clock, if the parameters allow that."""
        if self.climate.wall != "wild":
            return False
        self._server().step_wall(self.random.choice((-2, -1, 1, 2)) * HOUR_MS)
        return True

    # Network faults.

    def _cut(self, place: str, names: Sequence[str], directions: tuple[str, ...] = DIRECTIONS) -> None:
        for name in names:
            self.network.cut(place, name, *directions)
        self.later(lambda: self.network.mend(place, *names))

    def _cut_one_way(self) -> None:
        self._cut(self._victim().place, [self._server().name], (self.random.choice(DIRECTIONS),))

    def _isolate(self, node: Node) -> None:
        """Disconnect a node from all instances, or all but one; notifications sometimes still arrive."""
        names = list(node.voters.instances)
        if self.random.random() < 0.5:
            names.remove(self.random.choice(names))
        self._cut(node.place, names, DIRECTIONS if self.random.random() < 0.7 else DIRECTIONS[:2])

    def _swap_address(self) -> bool:
        """Stop a server permanently, and route its name to another server."""
        if len(self.climate.instances) < 3 or self._swapped:
            return False
        name, other = self.random.sample(self.climate.instances, 2)
        self.world.servers[name].go_down()
        self._swapped = name
        self.network.destinations[name] = self.world.servers[other]
        self.time.tell(f"{name} is now the address of {other}")
        self.later(self.swap_back)
        return True

    def swap_back(self) -> None:
        """Put a new, empty server at the rerouted address."""
        name, self._swapped = self._swapped, ""
        if name:
            self.world.servers[name].restart(EMPTY_SNAPSHOT)
            self.network.destinations[name] = self.world.servers[name]
            self.time.tell(f"{name} has its own address again")

    def _misdirect(self) -> bool:
        """Route one node's requests for an instance to another one; sometimes disconnect it from the rest."""
        if len(self.climate.instances) == 1:
            return False
        place = self._victim().place
        name, other = self.random.sample(self.climate.instances, 2)
        self.network.misdirected[place, name] = self.world.servers[other]
        self.time.tell(f"{name} is now the address of {other} for {place}")
        cut_off = sorted({*self.climate.instances} - {name, other}) if self.random.random() < 0.5 else []
        for third in cut_off:
            self.network.cut(place, third)

        def mend() -> None:
            self.network.misdirected.pop((place, name), None)
            self.network.mend(place, *cut_off)

        self.time.after(int(self.random.uniform(0.3, 2.5) * LEASE_NS), self.if_raging, mend)
        return True

    # Faults in the middle of an operation.

    def strike(self, place: str, effect: ElectorEffect) -> None:
        """Randomly inject a fault just before an effect is executed."""
        if not self.raging:
            return
        if isinstance(effect, LeadershipEnded) and effect.cause is LeadershipEndCause.PREEMPTED:
            self._spoil(effect)
        if _is_injection_point(effect):
            self.strike_before(place, type(effect).__name__)

    def strike_before(self, place: str, what: str) -> None:
        """Randomly inject a fault just before the named action of a node."""
        if not self.raging or not self.time.chance(
            self.climate.strike_share * FAULT_MULTIPLIERS.get(what, 1)
        ):
            return
        node = self.world.nodes.get(place)
        if node is None or node.agent is None or node.agent.frozen:
            return
        fault = self.random.choice(self.climate.strikes)
        self.time.count(f"strike: {fault} before {what}")
        match fault:
            case "freeze":
                self._freeze(node)
            case "crash":
                self._crash(node)
            case "isolate":
                self._isolate(node)
            case _:
                self._hang(self._server())

    def _spoil(self, lost: LeadershipEnded) -> None:
        """Randomly disconnect the preempting node, whose name is the first word of the reason."""
        node = self.world.nodes.get(lost.reason.split()[0])
        if node is not None and self.time.chance(self.climate.spoils):
            self.time.count("strike: the successor is cut off")
            self._cut(node.place, node.voters.instances)

    def ambush(self, _: InFlightRequest, destination: Destination) -> None:
        """Randomly restart an instance with older data just before a late request arrives."""
        server = next(server for server in self.world.servers.values() if server is destination)
        if self.raging and server.up and not server.hung and self.time.chance(self.climate.ambushes):
            self.time.count("fault: ambush of a late request")
            server.restart(server.older())


def _is_injection_point(effect: ElectorEffect) -> bool:
    """Return whether to consider a fault before this effect; routine requests are excluded."""
    if isinstance(effect, SendLeaseRequest):
        return not isinstance(effect.call.operation, ObserveLease | RenewLease)
    return isinstance(effect, LeadershipGained | LeadershipEnded | SaveLeaseHolder | SaveTerm)
