"""Simulated operators who change the quorum of a running cluster, step by step and node by node.

Only the procedure constrains them: two adjacent steps may be mixed freely, a node may revert to the previous
step, and the next step begins once every node runs the current one and a leader has renewed under it.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from random import Random

from leader.election.rules.calls import QuorumCompatibilityKey
from leader.election.rules.quorum import JointQuorum
from tests.simulation.node import Node
from tests.simulation.timeline import LEASE_MS
from tests.simulation.world import World, configuration

SERVERS = "12345678"
LEASES_MS = (LEASE_MS, LEASE_MS, LEASE_MS * 7 // 10, LEASE_MS // 2)


@dataclass(frozen=True, slots=True)
class QuorumStep:
    """One generation of the quorum: its voters and its configuration."""

    voters: JointQuorum
    configuration: QuorumCompatibilityKey


def stable_step(instances: tuple[str, ...], lease_ms: int, generation: int = 1) -> QuorumStep:
    """Return a step with no change in progress."""
    return QuorumStep(JointQuorum((instances,)), configuration(instances, lease_ms, generation))


def joint_step(step: QuorumStep, instances: tuple[str, ...], lease_ms: int) -> QuorumStep:
    """Return the joint step that begins a change of the instance list or lease duration."""
    kept = step.configuration
    following = configuration(instances, lease_ms, kept.generation + 1)
    joint = replace(following, previous=kept.fingerprint, previous_lease_ms=kept.lease_ms)
    return QuorumStep(JointQuorum((instances, *step.voters.lists)), joint)


def final_step(step: QuorumStep) -> QuorumStep:
    """Return the step that completes the change begun by `step`."""
    instances = step.voters.lists[0]
    return stable_step(instances, step.configuration.lease_ms, step.configuration.generation + 1)


class QuorumChangeDriver:
    """The driver of one simulation's quorum changes."""

    def __init__(self, world: World, instances: tuple[str, ...]) -> None:
        self.world = world
        self.before = self.newest = stable_step(instances, LEASE_MS)
        self.outdated: QuorumStep | None = None
        """The step preceding `before`, which no node runs any more."""
        self.waits = False
        """Whether changes are paused."""
        self.reloads = False
        """Whether a node may switch steps by a reload as well as by a crash."""
        self.gap_ns = 0
        """How long tick claims must stay visible, including the last one made under the old list."""
        self._brought_at = 0
        """When a node last switched steps."""

    @property
    def steps(self) -> tuple[QuorumStep, QuorumStep]:
        """The steps that nodes may run: the previous one and the newest."""
        return self.before, self.newest

    def happen(self) -> None:
        """Move one node to the newest or the previous step, or begin the next step."""
        if self.waits:
            return
        nodes = list(self.world.nodes.values())
        late = [node for node in nodes if node.configuration != self.newest.configuration]
        if self.world.random.random() < (0.15 if late else 0.03):
            self._bring(self.world.random.choice(nodes), self.before)
        elif late:
            self._bring(self.world.random.choice(late), self.newest)
        elif self._is_led() and self._is_remembered():
            self._begin_next()

    def is_everywhere(self) -> bool:
        """Return whether every node runs the newest step."""
        newest = self.newest.configuration
        return all(node.configuration == newest for node in self.world.nodes.values())

    def _is_led(self) -> bool:
        """Return whether a leader has renewed under the newest step, at a majority of each list."""
        servers = self.world.servers
        ours = [n for n in SERVERS if servers[n].model.configuration == self.newest.configuration]
        return self.newest.voters.spare_votes(ours) >= 0

    def _is_remembered(self) -> bool:
        """Return whether ticks claimed under only the old list can be forgotten safely."""
        lists = self.newest.voters.lists
        is_same = len({frozenset(names) for names in lists}) == 1
        return is_same or self.world.time.now - self._brought_at >= self.gap_ns

    def _begin_next(self) -> None:
        self.outdated, self.before, step = self.before, self.newest, self.newest
        if step.configuration.previous:
            self.newest = final_step(step)
        else:
            instances, lease_ms = self._draw(self.world.random, step)
            for name in sorted(set(instances) - set(step.voters.instances)):
                self.world.servers[name].evict(None)
            self.newest = joint_step(step, instances, lease_ms)
        self.world.time.count("change: ends" if step.configuration.previous else "change: begins")
        self.world.time.tell(f"step {self.newest.configuration}")

    @staticmethod
    def _draw(random: Random, step: QuorumStep) -> tuple[tuple[str, ...], int]:
        """Pick a different instance list, lease duration or both."""
        [old] = step.voters.lists
        new = tuple(name for name in SERVERS if name not in old)
        one_replaced = (*random.sample(old, len(old) - 1), random.choice(new))
        lists: tuple[Iterable[str], ...] = (
            old,
            one_replaced,
            (*old, *new[:2]) if len(old) < 5 else random.sample(old, 3),
            random.sample(new, min(3, len(new))),
        )
        instances = tuple(random.choice(lists))
        other_leases = [lease_ms for lease_ms in LEASES_MS if lease_ms != step.configuration.lease_ms]
        is_kept = set(instances) != set(old) and random.random() < 0.5
        return instances, step.configuration.lease_ms if is_kept else random.choice(other_leases)

    def _bring(self, node: Node, step: QuorumStep) -> None:
        """Restart a node's agent under another step, by a reload or a crash.

        The old agent's requests may still arrive.
        """
        if node.configuration == step.configuration:
            return
        self.world.time.count("change: a node goes on" if step is self.newest else "change: a node goes back")
        self.world.time.tell(f"{node.place} is brought to generation {step.configuration.generation}")

        def bring() -> None:
            if step not in self.steps:  # the reload took so long that the next step has begun
                return
            self._brought_at = self.world.time.now
            node.voters, node.configuration = step.voters, step.configuration

        runs = node.agent is not None
        if runs and self.reloads and self.world.random.random() < 0.5:
            node.reload((), then=bring)
            return
        node.crash()
        bring()
        if runs:
            node.start()
