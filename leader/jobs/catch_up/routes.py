"""The route that lists the missed runs for the launcher."""

from collections.abc import Callable

from leader.base.steps import Steps
from leader.http_server.http import HttpResponse, json_response_in_steps, sliced
from leader.http_server.router import FeatureRoutes
from leader.model.job_status import CatchUpReport, MissedRunStatus


def register_catch_up_routes(
    routes: FeatureRoutes,
    node: str,
    missed_runs: Callable[[], Steps[list[MissedRunStatus]]],
) -> None:
    """Register the route. `missed_runs` lists this node's runs."""

    def report() -> Steps[HttpResponse]:
        runs = yield from missed_runs()
        return (yield from json_response_in_steps(CatchUpReport(node, tuple(runs))))

    routes.get("/v1/catch-up", lambda request: sliced(request, report))
