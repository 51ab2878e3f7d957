"""The route at which a waiting guard asks for its turn."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from leader.api.waiting import MAX_ENCLOSING_RUNS
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.http_server.http import HttpResponse, json_response
from leader.http_server.permissions import ApiPermissions
from leader.http_server.request_body import JsonRequestBody
from leader.http_server.router import FeatureRoutes
from leader.jobs.claims.request_settings import parse_settings
from leader.jobs.claims.responses import job_error_response, with_flag
from leader.jobs.history.attempt_routes import handle_run_request
from leader.jobs.waiting.rules import Obstacle
from leader.jobs.waiting.service import TurnRequest
from leader.model.runs import RunRecord


def register_turn_route(
    routes: FeatureRoutes,
    node: str,
    decide: Callable[[TurnRequest], Awaitable[Obstacle | None]],
    permissions: ApiPermissions,
) -> None:
    """Register the route. It responds with 200 if the command may start now, or else with 409."""

    async def respond(request: TurnRequest) -> HttpResponse:
        obstacle = await decide(request)
        if obstacle is None:
            return json_response(200, {"start": True})
        response = job_error_response(409, obstacle.reason)
        if obstacle.cause:
            return replace(response, headers=(*response.headers, ("Leader-Stop-Cause", obstacle.cause)))
        return with_flag(response, "Leader-Waiting")

    def handle(run: RunRecord, body: JsonRequestBody) -> HttpResponse:
        enclosing = body.text("enclosing_runs", MAX_ENCLOSING_RUNS * (MAX_NAME_LENGTH + 1)).split(",")
        request = TurnRequest(
            replace(run, node=node), parse_settings(body), body.number("number", 0), enclosing
        )
        return HttpResponse(200, produce=partial(respond, request), is_for_job=True)

    routes.post("/v1/jobs/{job}/turn", partial(handle_run_request, permissions, handle))
