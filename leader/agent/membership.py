"""Cluster membership, which nodes share through a registry on the Redis servers.

It serves status displays and the choice of successors. No safety decision depends on it.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from leader import __version__, clock
from leader.agent.eligibility import Contention
from leader.agent.fitness import Fitness
from leader.agent.instance_worker import Lane, answering
from leader.agent.logs import log
from leader.agent.scheduling import Beats
from leader.clock import SECOND_NS
from leader.config.model import Config
from leader.instances.instance import Instance
from leader.instances.node_entry import (
    EndTold,
    Entry,
    decode,
    encode,
)
from leader.instances.problems import Ineligible, NoAnswer
from leader.protocol.calls import Registration
from leader.protocol.elector import Elector
from leader.protocol.events import NS_PER_MS, Candidate, Cause, Instant
from leader.protocol.quorum import lower_median
from leader.protocol.snapshot import NodeView, VitalsView


class _Read(NamedTuple):
    """A registry entry's text, its decoded form if valid, and the Redis processes that it reports."""

    text: str
    entry: Entry | None
    processes: tuple[tuple[str, str], ...]


class Registry:
    """The cluster's nodes, merged from all Redis servers by keeping each node's newest entry."""

    def __init__(self, names: Mapping[str, str] | None = None) -> None:
        """Start empty. `names` maps server addresses, which all nodes share, to local server names."""
        self._names = names or {}
        self._seen: dict[str, dict[str, tuple[Instant, str]]] = {}
        """The registration time and text of each node, by the server that they were last read from."""
        self._read: dict[str, _Read] = {}
        """Decoded entries by node, cached because they rarely change."""
        self._nodes: dict[str, tuple[Instant, Entry]] = {}
        self._seen_at: dict[str, Instant] = {}
        """When each node was last seen, including nodes that have left."""

    def learn(self, instance: str, registrations: Iterable[Registration], now: Instant) -> None:
        """Replace the registrations known from one Redis server."""
        self._seen[instance] = {r.node: (now - r.age_ms * NS_PER_MS, r.text) for r in registrations}
        self._put_together()

    def drop(self, node: str) -> None:
        """Forget one node."""
        for kept in self._seen.values():
            kept.pop(node, None)
        self._put_together()

    def nodes(self) -> Mapping[str, tuple[Instant, Entry]]:
        """Return each node's last-seen time and entry, by name."""
        return self._nodes

    def seen_since(self, moment: Instant) -> frozenset[str]:
        """Return the nodes seen after the given time, including those that have left since."""
        return frozenset(node for node, at in self._seen_at.items() if at > moment)

    def _put_together(self) -> None:
        """Rebuild the node list from each node's newest registration or deregistration."""
        youngest: dict[str, tuple[Instant, str]] = {}
        for kept in self._seen.values():
            for node, sight in kept.items():
                known = youngest.get(node)
                if known is None or sight[0] > known[0]:
                    youngest[node] = sight
        self._seen_at = {node: at for node, (at, _) in youngest.items()}
        self._read = {node: self._reading(node, text) for node, (_, text) in youngest.items() if text}
        self._nodes = {
            node: (youngest[node][0], read.entry)
            for node, read in self._read.items()
            if read.entry is not None
        }

    def _reading(self, node: str, text: str) -> _Read:
        known = self._read.get(node)
        if known is not None and known.text == text:
            return known
        entry, names = decode(node, text), self._names
        at = entry.processes.items() if entry else ()
        return _Read(
            text, entry, tuple((names[address], process) for address, process in at if address in names)
        )

    def candidates(self, election: str, this_node: str) -> tuple[Candidate, ...]:
        """Return the other nodes that take part in an election."""
        return tuple(
            Candidate(
                node=node,
                priority=entry.priorities[election],
                contends=entry.contends,
                sees_majority=entry.sees_majority,
                seen_at=seen_at,
                processes=self._read[node].processes,
                incarnation=entry.incarnation,
                paused=entry.paused,
                fit=entry.fit,
                reason=entry.reason,
                generation=entry.generation,
                leaves=entry.leaves,
            )
            for node, (seen_at, entry) in self.nodes().items()
            if node != this_node and election in entry.priorities
        )

    def views(self, now: Instant) -> tuple[NodeView, ...]:
        """Return the nodes for display, sorted by name."""
        return tuple(
            NodeView(
                name=node,
                seen_ms_ago=max(0, now - seen_at) // NS_PER_MS,
                version=entry.version,
                generation=entry.generation,
                roles=dict(entry.roles),
                priority=dict(entry.priorities),
                paused=entry.paused,
                fit=entry.fit,
                reason=entry.reason,
                sees_majority=entry.sees_majority,
                vitals=entry.vitals,
                ahead_s=entry.ahead_s,
            )
            for node, (seen_at, entry) in sorted(self.nodes().items())
        )


MOST_LEASES = 4
"""The timeout for finding a successor, in leases: with several leaders, one must restart first."""


class Succession:
    """Delay a quorum change until another node can take over this node's leaderships.

    `is_waiting` is published in the registry, so that two departing leaders do not choose each other.
    """

    def __init__(self, node: str, electors: Mapping[str, Elector], registry: Registry, lease_ns: int) -> None:
        self.waits = False
        self._node = node
        self._electors = electors
        self._registry = registry
        self._lease_ns = lease_ns

    async def wait(self, watch_ns: int) -> None:
        """Wait until each election led here has a possible successor, or none can be expected.

        `watch_ns` is how long a candidate must observe the lease records. A node not seen since the wait
        began does not count, because it may be about to restart too.
        """
        asked_at, self.waits = clock.now_ns(), True
        since = asked_at + self._lease_ns // 3
        while (now := clock.now_ns()) - asked_at < MOST_LEASES * self._lease_ns:
            held = [elector for elector in self._electors.values() if elector.leads(now)]
            if all(elector.can_be_followed(since, watch_ns, now) for elector in held):
                return
            if not self._may_be_followed(since, now):
                return
            if now - asked_at < self._lease_ns // 50:
                log.info("the quorum changes: this node remains the leader until another one can take over")
            await asyncio.sleep(self._lease_ns / 1e9 / 50)

    def _may_be_followed(self, since: Instant, now: Instant) -> bool:
        """Return whether another node is a candidate, or left recently and may return."""
        there = self._registry.nodes()
        others = self._registry.seen_since(now - MOST_LEASES * self._lease_ns) - {self._node}
        hopeful = [node for node in others if node not in there or there[node][1].contends]
        return bool(hopeful if now > since + self._lease_ns else others)


FRESH_NS = 20 * NS_PER_MS
"""How long an encoded entry is reused: a heartbeat goes to all servers at once."""

LEAST_SECONDS = 60


def told_each_ns(nodes: int) -> int:
    """Return the interval for republishing vitals in a cluster of this size, in nanoseconds.

    Every node reads every changed entry, so this limits each node to one such read per second.
    """
    return max(LEAST_SECONDS, nodes) * SECOND_NS


@dataclass(slots=True)
class OwnEntry:
    """Build this node's registry entry. `addresses` maps Redis server names to addresses."""

    config: Config
    incarnation: str
    addresses: Mapping[str, str]
    electors: Mapping[str, Elector]
    contention: Contention
    fitness: Fitness
    own_ends: Callable[[], tuple[EndTold, ...]]
    lanes: Mapping[str, Lane]
    registry: Registry
    succession: Succession
    _started_ms: int = field(default_factory=clock.wall_ms)
    _told: Entry | None = None
    _text: str = ""
    _made_at: Instant = 0
    _vitals: VitalsView | None = None
    _vitals_at: Instant = 0

    def text(self) -> str:
        """Return this node's current registry entry, encoded."""
        now = clock.now_ns()
        if not self._text or now - self._made_at > FRESH_NS:
            entry, self._made_at = self._entry(now), now
            if entry != self._told:
                self._told, self._text = entry, encode(entry)
        return self._text

    def _entry(self, now: Instant) -> Entry:
        answers = answering(self.lanes, now)
        not_asked_yet = [lane for lane in self.lanes.values() if not (lane.problem or lane.answered_at)]
        forbidden = self.contention.reasons
        return Entry(
            node=self.config.node.name,
            version=__version__,
            generation=self.config.quorum.generation,
            started_ms=self._started_ms,
            incarnation=self.incarnation,
            contends=all(
                elector.may_contend(now) and not elector.disk_fails(now)
                for elector in self.electors.values()
                if elector.identity.priority > 0
            ),
            paused=Cause.PAUSED in forbidden,
            fit=not self.contention.unfit,
            reason=forbidden.get(Cause.PAUSED, self.contention.unfit),
            vitals=self._recent_vitals(now),
            sees_majority=self.config.quorum.voters().spare(lane.name for lane in (*answers, *not_asked_yet))
            >= 0,
            priorities={name: elector.identity.priority for name, elector in self.electors.items()},
            roles={name: str(elector.role(now)) for name, elector in self.electors.items()},
            processes={self.addresses[lane.name]: lane.process for lane in answers},
            ended=self.own_ends(),
            ahead_s=self._ahead_s(),
            leaves=self.succession.waits,
        )

    def _ahead_s(self) -> int | None:
        """Return the clock's offset from Redis, truncated to seconds so that jitter changes no entry."""
        clocks = [shown for lane in self.lanes.values() if (shown := lane.instance.wall_ms())]
        return int((clock.wall_ms() - lower_median(clocks)) / 1000) if clocks else None

    def _recent_vitals(self, now: Instant) -> VitalsView | None:
        if self._vitals is None or now - self._vitals_at > told_each_ns(len(self.registry.nodes())):
            self._vitals, self._vitals_at = self.fitness.vitals, now
        return self._vitals


class OtherClusters:
    """Warn if this node is alone while other clusters use its Redis servers, as after a name typo."""

    def __init__(
        self,
        cluster: str,
        instances: Sequence[Instance],
        alive: Callable[[], Collection[str]],
        beats: Beats,
        lease_ns: int,
    ) -> None:
        """Set up the detector. `alive` returns this cluster's live nodes, including this one."""
        self.names: tuple[str, ...] = ()
        self._cluster = cluster
        self._askable = list(instances)
        self._alive = alive
        self._beats = beats
        self._lease_ns = lease_ns

    async def run(self) -> None:
        """Check once per lease, which gives other nodes time to register, until cancelled."""
        while True:
            await self._beats.next(self._lease_ns)
            names = await self._look() if len(self._alive()) == 1 else ()
            if names and names != self.names:
                log.warning(
                    "this node is alone in cluster %s, and its Redis servers also serve %s; if they belong "
                    "together, each has a leader of its own now: write the same cluster on every node",
                    self._cluster,
                    ", ".join(names),
                )
            self.names = names

    async def _look(self) -> tuple[str, ...]:
        """Fetch other cluster names from the first server that replies; never retry one that refuses."""
        for instance in tuple(self._askable):
            try:
                names = await instance.other_clusters(self._lease_ns // 10)
            except (NoAnswer, Ineligible):
                continue
            if names is not None:
                return names
            self._askable.remove(instance)
        return ()
