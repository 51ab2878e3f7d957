"""The route that reports `is-leader` jobs that may have been skipped for lack of a leader."""

from collections.abc import Callable

from leader.http_server.http import json_response
from leader.http_server.router import FeatureRoutes
from leader.jobs.missed_runs.service import PossiblyMissedRunRecorder


def register_uncertain_run_routes(
    routes: FeatureRoutes, recorder: Callable[[], PossiblyMissedRunRecorder]
) -> None:
    """Register the route. `recorder` is called for each request."""
    routes.get("/v1/uncertain-runs", lambda _request: json_response(200, {"reports": recorder().reports()}))
