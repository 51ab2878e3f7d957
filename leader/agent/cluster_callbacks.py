"""Wiring of the claims' queries about leadership, Redis servers and live nodes to the components."""

from collections.abc import Mapping

from leader.base import clock
from leader.claims.cluster_callbacks import ClusterStateCallbacks
from leader.config.model import Config
from leader.election.rules.calls import (
    LeaseHolder,
    LeaseRecordVersion,
    LeaseState,
)
from leader.election.rules.elector import Elector
from leader.election.rules.events import (
    NS_PER_MS,
)
from leader.election.worker_group import RedisWorkerGroup
from leader.node.membership import (
    NodeRegistry,
)

MAX_SILENCE_LEASES, MIN_SILENCE_NS = 3, 8_000_000_000
"""How long a job may still be running on a silent node: a crashed agent is usually restarted."""


def make_cluster_callbacks(
    config: Config, electors: Mapping[str, Elector], servers: RedisWorkerGroup, registry: NodeRegistry
) -> ClusterStateCallbacks:
    """Create the callbacks that read the current cluster state from these components."""
    lease_ns = config.quorum.held_lease_ms * NS_PER_MS

    def holder(election: str) -> LeaseHolder | None:
        elector = electors.get(election)
        leads = elector is not None and elector.leads(clock.now_ns())
        return elector.tenure.holder if leads and elector and elector.tenure else None

    def recreated_records() -> frozenset[tuple[str, LeaseRecordVersion]]:
        return frozenset(
            (tracker.name, tracker.record.version)
            for elector in electors.values()
            for tracker in elector.election_state.trackers.values()
            if tracker.record is not None and tracker.record.state is LeaseState.FRESH
        )

    def alive() -> frozenset[str]:
        now = clock.now_ns()
        seen = {node for node, (at, _) in registry.nodes().items() if now - at < lease_ns}
        return frozenset(seen | {config.node.name})

    def recently_seen() -> frozenset[str]:
        silence_ns = max(MAX_SILENCE_LEASES * lease_ns, MIN_SILENCE_NS)
        return registry.seen_since(clock.now_ns() - silence_ns) | {config.node.name}

    return ClusterStateCallbacks(holder, servers.responding, recreated_records, alive, recently_seen)
