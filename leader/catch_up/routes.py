"""`GET /v1/catch-up`: this node's missed runs that may still start late."""

from collections.abc import Callable, Sequence

from leader.job_history.status import CatchUpReport, MissedRunStatus
from leader.server.http import json_response
from leader.server.router import FeatureRoutes


def register_catch_up_route(
    routes: FeatureRoutes, node: str, missed_runs: Callable[[], Sequence[MissedRunStatus]]
) -> None:
    """Register the route."""
    routes.get("/v1/catch-up", lambda _request: json_response(200, CatchUpReport(node, tuple(missed_runs()))))
