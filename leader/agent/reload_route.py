"""`POST /v1/reload`: reload as on SIGHUP, and report the result, which a signal cannot do."""

import os
from collections.abc import Callable

from leader.http_server.http import HttpRequest, HttpResponse, error_response, json_line
from leader.http_server.permissions import ApiPermissions
from leader.http_server.router import FeatureRoutes


def register_reload_route(
    routes: FeatureRoutes, start_reload: Callable[[], str], permissions: ApiPermissions
) -> None:
    """Register the route. `start_reload` returns the reason for a refusal, or "" if the reload begins.

    The response to an accepted request stays open until this process ends. The client then knows that its
    next request reaches the reloaded agent.
    """

    def reload(request: HttpRequest) -> HttpResponse:
        # A refusal quotes the configuration file, so [api] group is not enough. These users may send SIGHUP.
        if request.peer is None or request.peer.uid not in (0, os.geteuid()):
            return permissions.deny(request, "only root and the agent's own user may reload the agent")
        if refusal := start_reload():
            return error_response(409, refusal)
        return HttpResponse(200, json_line({"reloading": True}), subscribe=lambda _listener: lambda: None)

    routes.post("/v1/reload", reload)
