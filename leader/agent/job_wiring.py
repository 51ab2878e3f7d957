"""Wiring of the claims and the job history."""

from collections.abc import Sequence

from leader.agent.cluster_callbacks import ClusterStateCallbacks
from leader.base.event_bus import AgentEventBus
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.claims.coordinator import JobCoordinator
from leader.claims.run_reports import RedisJobRequestWorker
from leader.claims.run_tracker import JobCoordinatorContext
from leader.config.model import Config
from leader.election.driver import ElectionDriver
from leader.inventory.cluster_inventory import ClusterCrontabInventory
from leader.job_history.service import JobManagementContext, JobManagementService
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
    inventories: ClusterCrontabInventory,
) -> tuple[JobCoordinator, JobManagementService]:
    """Create the coordinator of claims and the service that operates jobs."""
    workers = {instance.name: RedisJobRequestWorker(instance, timeout_ns) for instance in instances}
    quorum = config.quorum
    context = JobCoordinatorContext(config.node.name, workers, quorum.voters(), quorum.held_lease_ms, records)
    jobs = JobCoordinator(context, cluster, driver.guards, event_bus, heartbeats)
    service = JobManagementService(
        JobManagementContext(config, jobs, records, registry, event_bus, cluster.alive, inventories.nodes)
    )
    inventories.subscribe(service.on_inventory_change)
    return jobs, service
