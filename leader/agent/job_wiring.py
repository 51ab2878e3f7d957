"""Wiring of the claims and the job history."""

from collections.abc import Callable, Mapping, Sequence

from leader.base.event_bus import AgentEventBus
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.claims.cluster_callbacks import ClusterStateCallbacks
from leader.claims.coordinator import JobCoordinator
from leader.claims.run_reports import RedisJobRequestWorker
from leader.config.model import Config
from leader.election.driver import ElectionDriver
from leader.inventory.model import NodeCronSnapshot
from leader.job_history.older_agents import OlderAgents
from leader.job_history.service import JobManagementService
from leader.job_history.store import JobHistoryStore
from leader.job_history.upkeep import JobHistoryUpkeep
from leader.node.membership import (
    NodeRegistry,
)
from leader.records.store import SharedRecordStore
from leader.redis_client.client import RedisServerClient


def make_job_components(  # noqa: PLR0913 - wiring
    config: Config,
    instances: Sequence[RedisServerClient],
    *,
    timeout_ns: int,
    records: SharedRecordStore,
    cluster: ClusterStateCallbacks,
    driver: ElectionDriver,
    event_bus: AgentEventBus,
    heartbeats: RedisHeartbeatSchedule,
    registry: NodeRegistry,
    inventories: Callable[[], Mapping[str, NodeCronSnapshot]],
) -> tuple[JobCoordinator, JobManagementService, JobHistoryUpkeep]:
    """Create the coordinator of claims, the service that operates jobs, and the upkeep of their histories."""
    history = JobHistoryStore(records)
    older_agents = OlderAgents(config.node.name, registry, cluster.recently_seen)
    records.has_older_agent = older_agents.share_records
    jobs = JobCoordinator(
        node=config.node.name,
        workers={
            instance.name: RedisJobRequestWorker(instance, timeout_ns, older_agents.claim_table_limit)
            for instance in instances
        },
        voters=config.quorum.voters(),
        lease_ms=config.quorum.held_lease_ms,
        history=history,
        cluster=cluster,
        guards=driver.guards,
        event_bus=event_bus,
        heartbeats=heartbeats,
    )
    jobs.runs.cache.limit = older_agents.claim_table_limit
    records.load_listeners.append(jobs.wake_claims)
    records.first_sync_listeners.append(jobs.wake_claims)
    service = JobManagementService(
        config,
        jobs=jobs,
        history=history,
        records=records,
        registry=registry,
        event_bus=event_bus,
        alive=cluster.alive,
        inventories=inventories,
    )
    upkeep = JobHistoryUpkeep(
        node=config.node.name, history=history, runs=jobs.runs, cluster=cluster, heartbeats=heartbeats
    )
    return jobs, service, upkeep
