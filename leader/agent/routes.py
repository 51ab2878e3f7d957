"""Registration of each feature's routes with the agent's components.

The routes of the core hold their components. Those of a supervised feature look theirs up for each request,
because a restart replaces them.
"""

import asyncio
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from typing import Any

from leader.agent.agent import Agent
from leader.agent.counters import AgentMetricCounters
from leader.agent.election_routes import AgentIdentity, ElectionRoutes
from leader.agent.loading_routes import LOAD_TIMEOUT_S, RoutesAfterLoading
from leader.agent.metrics import MetricsSnapshot, register_metrics_route
from leader.agent.page_route import register_page_route
from leader.agent.reload_route import register_reload_route
from leader.agent.status_routes import StatusRoutes, register_feature_state_route
from leader.agent.supervisor import SupervisedFeature
from leader.agent.view import explain_not_leader
from leader.alerts.problem_rules import report_from_status
from leader.alerts.routes import AlertRoutes
from leader.base import clock
from leader.base.scheduling import wait_for_event
from leader.base.snapshot import JobView, LeadershipHistoryView, LeadershipStatus
from leader.catch_up.routes import register_catch_up_route
from leader.claims.routes import ClaimRouteCallbacks, ClaimRoutes
from leader.claims.runs import RunRecord
from leader.claims.tick_claim import JobClaimRequest
from leader.cron_failover.routes import register_uncertain_run_routes
from leader.election.driver import ElectionDriver
from leader.election.leadership_status import leadership
from leader.errors import Refused
from leader.inventory.routes import register_inventory_routes, register_scanned_leader_route, scanned_leaders
from leader.job_history.attempt_routes import JobAttemptRoutes
from leader.job_history.routes import JobControlRoutes, JobListRoutes
from leader.job_history.status import JobStatusReport, JobTrendReport
from leader.job_history.trend_service import register_job_trend_route
from leader.node.routes import OperatorRoutes, history_view, register_history_routes
from leader.records.store import LOADING_MESSAGE
from leader.safeguards.service import register_safeguard_route
from leader.server.peers import PeerCredentials
from leader.server.permissions import ApiPermissions
from leader.server.router import FeatureRoutes, Router
from leader.tui.web.model import WebPageData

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


def make_router(agent: Agent, permissions: ApiPermissions, start_reload: Callable[[], str]) -> Router:
    """Return a router with all routes. `start_reload` does what SIGHUP does, and returns any refusal."""
    router = Router(SUGGESTED_PATHS)
    _register_core(router, agent, permissions)
    register_reload_route(router.feature("reload"), start_reload, permissions)
    _register_features(router, agent, permissions)
    return router


def _register_core(router: Router, agent: Agent, permissions: ApiPermissions) -> None:
    """Register the routes that report or decide the leadership and the start of jobs, and the status."""
    config, driver = agent.config, agent.driver
    identity = AgentIdentity(config.cluster, config.node.name, config.quorum.held_lease_ms)
    election = ElectionRoutes(identity, driver, partial(_leadership, driver), agent.controller.is_draining)
    election.register(router.feature("election"))
    StatusRoutes(agent.status, agent.event_bus).register(router.feature("status"))
    register_feature_state_route(router.feature("status"), agent.features.states)
    claims = ClaimRoutes(config, driver, agent.jobs, permissions, _claim_callbacks(agent))
    claims.register(router.feature("claims"))
    OperatorRoutes(agent.controller, driver.electors, permissions).register(router.feature("node"))
    job_control = RoutesAfterLoading("job_control", router, nullcontext, agent.records.loaded)
    JobControlRoutes(lambda: agent.job_service, permissions).register(job_control)
    history, run_control = agent.job_service.history, agent.job_service.run_control
    attempts = JobAttemptRoutes(history, run_control, driver, partial(_leader_term, agent), permissions)
    attempts.register(job_control)


def _register_features(router: Router, agent: Agent, permissions: ApiPermissions) -> None:
    """Register the routes on which no election or claim depends."""
    features = agent.features

    def routes_of(feature: SupervisedFeature[Any]) -> FeatureRoutes:
        routes = router.feature(feature.name, feature.route_context)
        feature.probe = routes.probe
        return routes

    job_list = JobListRoutes(lambda: agent.job_service, partial(_read_jobs, agent))
    display = features.job_history
    job_routes = RoutesAfterLoading(display.name, router, display.route_context, agent.records.loaded)
    display.probe = job_routes.probe
    job_list.register(job_routes)
    register_job_trend_route(
        routes_of(features.job_trend), lambda job: features.job_trend.require().report(job)
    )
    alerts = AlertRoutes(features.alerts.require, partial(_refresh_runs, agent), permissions)
    alerts.register(routes_of(features.alerts))
    register_safeguard_route(
        routes_of(features.safeguards),
        lambda if_paused: features.safeguards.require().report(if_paused=if_paused),
    )
    register_catch_up_route(
        routes_of(features.catch_up),
        agent.config.node.name,
        lambda: features.catch_up.require().missed_runs(),
    )
    inventory_routes = routes_of(features.inventory)
    register_inventory_routes(inventory_routes, agent.config.node.name, features.inventories)
    register_scanned_leader_route(
        inventory_routes,
        lambda: scanned_leaders(agent.status.view(with_jobs=False).elections, features.inventories()),
    )
    register_uncertain_run_routes(
        routes_of(features.cron_failover), lambda: features.cron_failover.require().uncertain_runs
    )
    register_history_routes(
        routes_of(features.leadership_history), lambda: features.leadership_history.require().history
    )
    register_metrics_route(routes_of(features.metrics), partial(_metrics_snapshot, agent))
    register_page_route(routes_of(features.page), partial(_page_data, agent))


def _leadership(driver: ElectionDriver, election: str) -> LeadershipStatus:
    """Return this node's leadership status, computed now (rule R6 in DESIGN.md)."""
    return leadership(driver.electors[election], clock.now_ns())


def _leader_term(agent: Agent, election: str) -> int | None:
    holder = agent.cluster.holder(election)
    return holder.term if holder else None


def _claim_callbacks(agent: Agent) -> ClaimRouteCallbacks:
    async def start_manual_run(request: JobClaimRequest, *, force: bool) -> RunRecord:
        return await agent.job_service.start_manual_run(request, force=force)

    def store_output(run: RunRecord, data: bytes, peer: PeerCredentials, *, truncated: bool) -> None:
        agent.job_service.store_output(run, data, peer, truncated=truncated)

    async def check_late_run(request: JobClaimRequest) -> int:
        down: int | str = "the feature catch_up is down"
        result = await agent.features.catch_up.call_async(
            lambda service: service.check_late_run(request), down
        )
        if isinstance(result, str):
            raise Refused(f"the run of {clock.utc_iso(request.tick_ms)} is not started late: {result}")
        return result

    return ClaimRouteCallbacks(
        partial(_explain_unclaimed, agent),
        start_manual_run,
        store_output,
        agent.job_service.run_control,
        check_late_run,
    )


def _explain_unclaimed(agent: Agent, election: str) -> str:
    """Explain why no node claimed a scheduled job run in this election."""
    if not agent.records.loaded.is_set():
        return LOADING_MESSAGE
    now, elector = clock.now_ns(), agent.driver.electors[election]
    status = leadership(elector, now)
    if status.leader and not agent.records.is_first_sync_over:
        return "the agent has not yet read the disabled jobs from a majority of the Redis servers"
    if status.leader:
        return "no majority accepted the claim"
    return explain_not_leader(elector, status, now)


async def _refresh_runs(agent: Agent, job: str = "") -> None:
    """Fetch the recent runs of all jobs, or of the named job, from Redis."""
    await wait_for_event(agent.records.loaded, LOAD_TIMEOUT_S)
    await agent.jobs.runs.refresh(job)


async def _read_jobs(agent: Agent, job: str) -> tuple[JobView, ...]:
    await _refresh_runs(agent, job)
    return agent.features.job_history.require().views(job)


def _job_report(agent: Agent) -> JobStatusReport:
    """Return the status of all jobs; there are none while they are loading or their display is down."""
    empty = JobStatusReport(agent.config.node.name, clock.wall_ms(), ())
    if not agent.records.loaded.is_set():
        return empty
    return agent.features.job_history.call(lambda _display: agent.job_service.report(), empty)


def _metrics_snapshot(agent: Agent) -> MetricsSnapshot:
    features = agent.features
    events = features.metrics.require()
    runs = features.job_history.call(lambda display: display.counts, None) or {}
    counters = AgentMetricCounters(
        gained=events.gained,
        resumed=events.resumed,
        lost=events.lost,
        failed_claims=events.failed_claims,
        incidents=events.incidents,
        round_trips={worker.name: worker.round_trips.histogram for worker in agent.workers.values()},
        runs={(job, str(state)): count for job, states in runs.items() for state, count in states.items()},
    )
    problems = features.alerts.call(lambda alerts: alerts.problems().problems, None)
    return MetricsSnapshot(
        view=agent.status.view(),
        is_ready=not agent.status.unready_reasons(),
        counters=counters,
        problems=problems if agent.records.loaded.is_set() else None,
        jobs=_job_report(agent).jobs,
        features=features.states(),
    )


async def _page_data(agent: Agent, job: str) -> WebPageData:
    """Collect the data of the web page from memory, and let the event loop run between the steps."""
    features, service = agent.features, agent.job_service
    jobs = JobStatusReport(agent.config.node.name, clock.wall_ms(), synced=agent.records.loaded.is_set())
    if agent.records.loaded.is_set():
        jobs = await features.job_history.call_async(lambda _display: service.report_in_slices(job), jobs)
    await asyncio.sleep(0)
    problems = features.alerts.call(lambda alerts: alerts.problems(), None)
    await asyncio.sleep(0)
    # The status lists the jobs in one long step, and only the fallback for the problems needs them.
    view = agent.status.view(with_jobs=problems is None)
    history = features.leadership_history.call(
        lambda parts: history_view(parts.history), LeadershipHistoryView((), ())
    )
    if problems is None:
        problems = report_from_status(view, view.jobs, history.incidents, clock.wall_ms(), features.failed())
    leaders = scanned_leaders(view.elections, features.inventories())
    if job:
        notes = service.run_control.run_notes(job)
        trends = features.job_trend.call(lambda feature: feature.report(job), JobTrendReport()).trends
        return WebPageData(
            view, history, jobs, problems, run_notes=notes, trends=trends, scanned_leaders=leaders
        )
    safeguards = features.safeguards.call(lambda safeguards: safeguards.report(), None)
    return WebPageData(view, history, jobs, problems, safeguards, scanned_leaders=leaders)
