"""Registration of each feature's routes with the agent's components.

The routes of the core hold their components. All others look theirs up in the agent for each request, so
that a component can be replaced while the agent runs.
"""

from functools import partial

from leader.agent.agent import Agent
from leader.agent.counters import AgentEventCounters, AgentMetricCounters
from leader.agent.election_routes import AgentIdentity, ElectionRoutes
from leader.agent.metrics import MetricsSnapshot, register_metrics_route
from leader.agent.page_route import register_page_route
from leader.agent.status_routes import StatusRoutes
from leader.agent.view import explain_not_leader
from leader.alerts.routes import AlertRoutes
from leader.base import clock
from leader.base.snapshot import JobView, LeadershipStatus
from leader.claims.routes import ClaimRouteCallbacks, ClaimRoutes
from leader.claims.runs import RunRecord
from leader.claims.tick_claim import JobClaimRequest
from leader.cron_failover.routes import register_uncertain_run_routes
from leader.election.driver import ElectionDriver
from leader.election.leadership_status import leadership
from leader.inventory.routes import register_inventory_routes
from leader.job_history.routes import JobControlRoutes, JobListRoutes
from leader.node.routes import OperatorRoutes, history_view, register_history_routes
from leader.server.peers import PeerCredentials
from leader.server.permissions import ApiPermissions
from leader.server.router import Router
from leader.tui.page import write_page

SUGGESTED_PATHS = (
    "/",
    "/v1/status",
    "/v1/history",
    "/v1/jobs",
    "/v1/events",
    "/leader",
    "/livez",
    "/readyz",
    "/metrics",
)


def make_router(agent: Agent, permissions: ApiPermissions) -> Router:
    """Return a router with all routes. Call this before the agent runs, so that all events are counted."""
    router = Router(SUGGESTED_PATHS)
    _register_core(router, agent, permissions)
    _register_features(router, agent, permissions)
    return router


def _register_core(router: Router, agent: Agent, permissions: ApiPermissions) -> None:
    """Register the routes that report or decide the leadership and the start of jobs, and the status."""
    config, driver = agent.config, agent.driver
    identity = AgentIdentity(config.cluster, config.node.name, config.quorum.held_lease_ms)
    election = ElectionRoutes(identity, driver, partial(_leadership, driver), agent.controller.is_draining)
    election.register(router.feature("election"))
    StatusRoutes(agent.status, agent.event_bus).register(router.feature("status"))
    claims = ClaimRoutes(config, driver, agent.jobs, permissions, _claim_callbacks(agent))
    claims.register(router.feature("claims"))
    OperatorRoutes(agent.controller, driver.electors, permissions).register(router.feature("node"))


def _register_features(router: Router, agent: Agent, permissions: ApiPermissions) -> None:
    """Register the routes on which no election or claim depends."""
    job_list = JobListRoutes(lambda: agent.job_service, partial(_read_jobs, agent))
    job_list.register(router.feature("job_history"))
    JobControlRoutes(lambda: agent.job_service, permissions).register(router.feature("job_control"))
    alerts = AlertRoutes(lambda: agent.alerts, partial(_refresh_runs, agent), permissions)
    alerts.register(router.feature("alerts"))
    register_inventory_routes(
        router.feature("inventory"),
        agent.config.node.name,
        lambda: agent.inventories.nodes(),  # noqa: PLW0108 - looks the component up for each request
    )
    register_uncertain_run_routes(router.feature("cron_failover"), lambda: agent.uncertain_runs)
    register_history_routes(router.feature("leadership_history"), lambda: agent.history)
    events = AgentEventCounters(agent.event_bus)
    register_metrics_route(router.feature("metrics"), partial(_metrics_snapshot, agent, events))
    register_page_route(router.feature("page"), partial(_render_page, agent))


def _leadership(driver: ElectionDriver, election: str) -> LeadershipStatus:
    """Return this node's leadership status, computed now (rule R6 in DESIGN.md)."""
    return leadership(driver.electors[election], clock.now_ns())


def _claim_callbacks(agent: Agent) -> ClaimRouteCallbacks:
    async def start_manual_run(request: JobClaimRequest) -> RunRecord:
        return await agent.job_service.start_manual_run(request)

    def store_output(run: RunRecord, data: bytes, peer: PeerCredentials, *, truncated: bool) -> None:
        agent.job_service.store_output(run, data, peer, truncated=truncated)

    return ClaimRouteCallbacks(partial(_explain_unclaimed, agent.driver), start_manual_run, store_output)


def _explain_unclaimed(driver: ElectionDriver, election: str) -> str:
    """Explain why no node claimed a scheduled job run in this election."""
    now, elector = clock.now_ns(), driver.electors[election]
    status = leadership(elector, now)
    if status.leader:
        return "no majority accepted the claim"
    return explain_not_leader(elector, status, now)


async def _refresh_runs(agent: Agent, job: str = "") -> None:
    """Fetch the recent runs of all jobs, or of the named job, from Redis."""
    await agent.jobs.runs.refresh(job)


async def _read_jobs(agent: Agent, job: str) -> tuple[JobView, ...]:
    await _refresh_runs(agent, job)
    return agent.job_upkeep.views(job)


def _metrics_snapshot(agent: Agent, events: AgentEventCounters) -> MetricsSnapshot:
    runs = agent.job_upkeep.counts
    counters = AgentMetricCounters(
        gained=events.gained,
        resumed=events.resumed,
        lost=events.lost,
        failed_claims=events.failed_claims,
        incidents=events.incidents,
        round_trips={worker.name: worker.round_trips.histogram for worker in agent.workers.values()},
        runs={(job, str(state)): count for job, states in runs.items() for state, count in states.items()},
    )
    return MetricsSnapshot(
        view=agent.status.view(),
        is_ready=not agent.status.unready_reasons(),
        counters=counters,
        problems=agent.alerts.problems().problems,
        jobs=agent.job_service.report().jobs,
    )


def _render_page(agent: Agent) -> str:
    history = history_view(agent.history)
    return write_page(agent.status.view(), history, agent.job_service.report(), agent.alerts.problems())
