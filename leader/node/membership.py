"""Cluster membership, which nodes share through a registry on the Redis servers.

It serves status displays and the choice of successors. No safety decision depends on it.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from leader import __version__
from leader.base import clock
from leader.base.clock import SECOND_NS
from leader.base.logs import log
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.base.snapshot import REJECTED_REASON, HostResourceUsage, NodeView
from leader.config.model import Config
from leader.cron_failover.readiness import CronReadinessReport, describe_cron_faults
from leader.election.eligibility import EligibilityTracker
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.election.rules.elector import Elector
from leader.election.rules.events import NS_PER_MS, CandidateNode, Instant, LeadershipEndCause
from leader.election.rules.quorum import lower_median
from leader.election.worker import RedisElectionWorker, responding_workers
from leader.inventory.model import NodeCronStatus
from leader.node.health_checker import HealthChecker
from leader.node.registry_client import list_other_clusters
from leader.node.registry_entry import (
    NodeRegistryEntry,
    PublishedLeadershipEndCause,
    decode,
    encode,
    published_features,
)
from leader.node.registry_reader import DAY_MS
from leader.redis_client.client import RedisServerClient
from leader.redis_client.problems import RedisNoReplyError, RedisRefusalError


class _DecodedNodeEntry(NamedTuple):
    """One node's registry entry, cached in raw and parsed form.

    `entry` is None if the text is invalid. `processes` pairs each Redis server's name with the ID of the
    server process that the node reaches.
    """

    text: str
    entry: NodeRegistryEntry | None
    processes: tuple[tuple[str, str], ...]


class NodeRegistry:
    """The cluster's nodes, merged from all Redis servers by keeping each node's newest entry."""

    def __init__(self, names: Mapping[str, str] | None = None) -> None:
        """Create an empty registry. `names` maps Redis server addresses to their names on this node."""
        self._names = names or {}
        self._registrations: dict[str, dict[str, tuple[Instant, str]]] = {}
        """The registration time and text of each node, by the server that they were last read from."""
        self._decoded: dict[str, _DecodedNodeEntry] = {}
        """Decoded entries by node, cached because they rarely change."""
        self._nodes: dict[str, tuple[Instant, NodeRegistryEntry]] = {}
        self._seen_at: dict[str, Instant] = {}
        """When each node was last seen, including nodes that have left."""

    def update(self, instance: str, registrations: Iterable[RawNodeRegistryEntry], now: Instant) -> None:
        """Replace the registrations known from one Redis server."""
        self._registrations[instance] = {r.node: (now - r.age_ms * NS_PER_MS, r.text) for r in registrations}
        expired_at = now - DAY_MS * NS_PER_MS  # a server that stays down cannot expire its entries itself
        for by_node in self._registrations.values():
            for node in [node for node, (at, _) in by_node.items() if at < expired_at]:
                del by_node[node]
        self._merge()

    def mark_as_left(self, node: str, left_at: Instant) -> None:
        """Record a deregistration that this node has just written for another one."""
        # Deleting the entries would let a server that missed the write bring the node back.
        for by_node in self._registrations.values():
            by_node[node] = left_at, ""
        self._merge()

    def nodes(self) -> Mapping[str, tuple[Instant, NodeRegistryEntry]]:
        """Return each node's last-seen time and entry, by name."""
        return self._nodes

    def seen_since(self, moment: Instant) -> frozenset[str]:
        """Return the nodes seen after the given time, including those that have left since."""
        return frozenset(node for node, at in self._seen_at.items() if at > moment)

    def _merge(self) -> None:
        """Rebuild the node list from each node's newest registration or deregistration."""
        newest: dict[str, tuple[Instant, str]] = {}
        for by_node in self._registrations.values():
            for node, observation in by_node.items():
                known = newest.get(node)
                if known is None or observation[0] > known[0]:
                    newest[node] = observation
        self._seen_at = {node: at for node, (at, _) in newest.items()}
        self._decoded = {node: self._decode(node, text) for node, (_, text) in newest.items() if text}
        self._nodes = {
            node: (newest[node][0], read.entry)
            for node, read in self._decoded.items()
            if read.entry is not None
        }

    def _decode(self, node: str, text: str) -> _DecodedNodeEntry:
        known = self._decoded.get(node)
        if known is not None and known.text == text:
            return known
        entry, names = decode(node, text), self._names
        at = entry.processes.items() if entry else ()
        return _DecodedNodeEntry(
            text, entry, tuple((names[address], process) for address, process in at if address in names)
        )

    def candidates(self, election: str, this_node: str) -> tuple[CandidateNode, ...]:
        """Return the other nodes that take part in an election."""
        return tuple(
            CandidateNode(
                node=node,
                priority=entry.priorities[election],
                contends=entry.contends,
                sees_majority=entry.sees_majority,
                seen_at=seen_at,
                processes=self._decoded[node].processes,
                incarnation=entry.incarnation,
                paused=entry.paused,
                fit=entry.fit,
                reason=entry.reason,
                generation=entry.generation,
                leaves=entry.leaves,
                policy_report=entry.readiness[election] if entry.readiness else None,
            )
            for node, (seen_at, entry) in self.nodes().items()
            if node != this_node and election in entry.priorities
        )

    def views(self, now: Instant, accepted_generation: int | None = None) -> tuple[NodeView, ...]:
        """Return the nodes for display, sorted by name. The generation reveals rejected older agents."""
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
                reason=_describe_obstacles(entry, accepted_generation),
                sees_majority=entry.sees_majority,
                vitals=entry.vitals,
                ahead_s=entry.ahead_s,
            )
            for node, (seen_at, entry) in sorted(self.nodes().items())
        )


def _describe_obstacles(entry: NodeRegistryEntry, accepted_generation: int | None) -> str:
    rejection = REJECTED_REASON if entry.rejection(accepted_generation) else ""
    other = entry.reason or describe_cron_faults(entry.node, entry.readiness or {})
    return "; ".join(filter(None, (rejection, other)))


def claim_rejection(electors: Iterable[Elector], now: Instant) -> str:
    """Return the `LeaseClaimBlockReason` that keeps this node from claiming in any election, or ""."""
    blocks = (elector.election_state.claim_block(now) for elector in electors)
    return next((block.reason for block in blocks if block), "")


SUCCESSOR_TIMEOUT_LEASES = 4
"""The timeout for finding a successor, in leases: with several leaders, one must restart first."""


class SuccessorWaiter:
    """Wait until another node can take over as leader, before this one reloads with a new Redis quorum.

    `is_waiting` is published to the other nodes. This keeps two nodes that are both about to reload from
    choosing each other as successor.
    """

    def __init__(
        self, node: str, electors: Mapping[str, Elector], registry: NodeRegistry, lease_ns: int
    ) -> None:
        self.is_waiting = False
        self._node = node
        self._electors = electors
        self._registry = registry
        self._lease_ns = lease_ns

    async def wait(self, watch_ns: int) -> None:
        """Wait until another node is ready to take over each election that this node leads.

        Give up after a timeout, or if no such node is expected. A node is ready once it has observed the
        election for `watch_ns`. Nodes not seen since the wait began are ignored: they may be restarting too.
        """
        started_at, self.is_waiting = clock.now_ns(), True
        since = started_at + self._lease_ns // 3
        while (now := clock.now_ns()) - started_at < SUCCESSOR_TIMEOUT_LEASES * self._lease_ns:
            held = [elector for elector in self._electors.values() if elector.leads(now)]
            if all(elector.has_ready_successor(since, watch_ns, now) for elector in held):
                return
            if not self._expects_successor(since, now):
                return
            if now - started_at < self._lease_ns // 50:
                log.info("the quorum changes: this node remains the leader until another one can take over")
            await asyncio.sleep(self._lease_ns / 1e9 / 50)

    def _expects_successor(self, since: Instant, now: Instant) -> bool:
        """Return whether it is worth waiting for another node to take over as leader.

        Until one lease period after `since`, any recently seen node counts. After that, a node counts only if
        it is eligible to lead, or if it has deregistered and may be restarting.
        """
        nodes = self._registry.nodes()
        others = self._registry.seen_since(now - SUCCESSOR_TIMEOUT_LEASES * self._lease_ns) - {self._node}
        candidates = [node for node in others if node not in nodes or nodes[node][1].contends]
        return bool(candidates if now > since + self._lease_ns else others)


ENTRY_CACHE_NS = 20 * NS_PER_MS
"""How long an encoded entry is reused: a heartbeat goes to all servers at once."""

MIN_VITALS_INTERVAL_S = 60
CLOCK_JITTER_MS = 100


def stable_seconds(offset_ms: int, previous_s: int | None) -> int:
    """Truncate a clock offset to seconds, ignoring jitter: every node must fetch each changed entry."""
    low, high = int((offset_ms - CLOCK_JITTER_MS) / 1000), int((offset_ms + CLOCK_JITTER_MS) / 1000)
    return previous_s if previous_s is not None and low <= previous_s <= high else int(offset_ms / 1000)


def vitals_interval_ns(nodes: int) -> int:
    """Return the interval at which a node publishes its load, memory and disk usage, in nanoseconds.

    The interval grows with the number of `nodes`, because every node reads every update. The whole cluster
    then publishes at most one update per second on average.
    """
    return max(MIN_VITALS_INTERVAL_S, nodes) * SECOND_NS


class PublishedFeatureState(Protocol):
    """The parts of this node's registry entry that come from supervised features."""

    def cron_report(self, elector: Elector, now: Instant) -> CronReadinessReport:
        """Return whether this node's cron can start an election's jobs."""

    def cron_status(self) -> NodeCronStatus:
        """Return the status of this node's cron and crontabs."""

    def own_ends(self) -> tuple[PublishedLeadershipEndCause, ...]:
        """Return the reasons why this node recently stopped being leader."""

    def failed(self) -> Collection[str]:
        """Return the names of the features that are down."""


@dataclass(slots=True)
class NodeRegistryEntryBuilder:
    """Build this node's registry entry. `addresses` maps Redis server names to addresses."""

    config: Config
    incarnation: str
    addresses: Mapping[str, str]
    electors: Mapping[str, Elector]
    eligibility: EligibilityTracker
    health_checker: HealthChecker
    workers: Mapping[str, RedisElectionWorker]
    registry: NodeRegistry
    successor_waiter: SuccessorWaiter
    features: PublishedFeatureState
    _started_ms: int = field(default_factory=clock.wall_ms)
    _last_entry: NodeRegistryEntry | None = None
    _text: str = ""
    _built_at: Instant = 0
    _vitals: HostResourceUsage | None = None
    _vitals_at: Instant = 0

    def text(self) -> str:
        """Return the status that this node publishes to the other nodes through Redis, as JSON."""
        now = clock.now_ns()
        if not self._text or now - self._built_at > ENTRY_CACHE_NS:
            entry, self._built_at = self._build(now), now
            if entry != self._last_entry:
                self._last_entry, self._text = entry, encode(entry)
        return self._text

    def _build(self, now: Instant) -> NodeRegistryEntry:
        responding = responding_workers(self.workers, now)
        untried = [worker for worker in self.workers.values() if not (worker.problem or worker.replied_at)]
        forbidden = self.eligibility.reasons
        return NodeRegistryEntry(
            node=self.config.node.name,
            version=__version__,
            generation=self.config.quorum.generation,
            started_ms=self._started_ms,
            incarnation=self.incarnation,
            contends=all(
                elector.may_contend(now) and not elector.disk_fails(now)
                for elector in self.electors.values()
                if elector.settings.priority > 0
            ),
            paused=LeadershipEndCause.PAUSED in forbidden,
            fit=not self.eligibility.unhealthy_reason,
            reason=forbidden.get(LeadershipEndCause.PAUSED, self.eligibility.unhealthy_reason),
            vitals=self._recent_vitals(now),
            sees_majority=self.config.quorum.voters().spare_votes(
                worker.name for worker in (*responding, *untried)
            )
            >= 0,
            priorities={name: elector.settings.priority for name, elector in self.electors.items()},
            roles={name: str(elector.role(now)) for name, elector in self.electors.items()},
            processes={self.addresses[worker.name]: worker.process for worker in responding},
            readiness={
                name: self.features.cron_report(elector, now) for name, elector in self.electors.items()
            },
            ended=self.features.own_ends(),
            ahead_s=self._ahead_s(),
            leaves=self.successor_waiter.is_waiting,
            cron=self.features.cron_status(),
            features=published_features(
                self.features.failed(),
                has_receivers=bool(self.config.jobs.on_trouble),
                rejection=claim_rejection(self.electors.values(), now),
                is_changing_quorum=self.config.quorum.previous is not None,
            ),
        )

    def _ahead_s(self) -> int | None:
        """Return how many seconds the local clock is ahead of the Redis servers' median clock.

        Return None if no server's time is known.
        """
        clocks = [wall_ms for worker in self.workers.values() if (wall_ms := worker.instance.wall_ms())]
        previous_s = self._last_entry.ahead_s if self._last_entry else None
        return stable_seconds(clock.wall_ms() - lower_median(clocks), previous_s) if clocks else None

    def _recent_vitals(self, now: Instant) -> HostResourceUsage | None:
        if self._vitals is None or now - self._vitals_at > vitals_interval_ns(len(self.registry.nodes())):
            self._vitals, self._vitals_at = self.health_checker.vitals, now
        return self._vitals


class ClusterNameTypoDetector:
    """Detector of a probably misspelled cluster name.

    It warns if this node is alone in its cluster while other clusters use the same Redis servers.
    """

    def __init__(
        self,
        cluster: str,
        instances: Sequence[RedisServerClient],
        alive: Callable[[], Collection[str]],
        heartbeats: RedisHeartbeatSchedule,
        lease_ns: int,
    ) -> None:
        """Set up the detector. `alive` returns this cluster's live nodes, including this one."""
        self.names: tuple[str, ...] = ()
        self._cluster = cluster
        self._instances = list(instances)
        self._alive = alive
        self._heartbeats = heartbeats
        self._lease_ns = lease_ns

    async def run(self) -> None:
        """Look for other clusters on the Redis servers while this node is alone, until cancelled.

        Checks are one lease period apart, which gives other nodes time to register.
        """
        while True:
            await self._heartbeats.poll(self._lease_ns, lambda: bool(self.names) or len(self._alive()) == 1)
            names = await self._fetch_names() if len(self._alive()) == 1 else ()
            if names and names != self.names:
                log.warning(
                    "this node is alone in cluster %s, and its Redis servers also serve %s; if they belong "
                    "together, each has a leader of its own now: write the same cluster on every node",
                    self._cluster,
                    ", ".join(names),
                )
            self.names = names

    async def _fetch_names(self) -> tuple[str, ...]:
        """Fetch the names of other clusters from the first Redis server that supplies them.

        A server that does not permit this query is not asked again.
        """
        for instance in tuple(self._instances):
            try:
                names = await list_other_clusters(instance, self._lease_ns // 10)
            except (RedisNoReplyError, RedisRefusalError):
                continue
            if names is not None:
                return names
            self._instances.remove(instance)
        return ()
