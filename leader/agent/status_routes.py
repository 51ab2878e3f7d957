"""Routes for the agent's status, its event stream and its health probes."""

from collections.abc import Callable, Mapping

from leader.agent.status import AgentStatus
from leader.base.event_bus import AgentEventBus
from leader.server.http import HttpRequest, HttpResponse, json_line, json_response, no_such_election
from leader.server.router import FeatureRoutes, RouteCost


class StatusRoutes:
    """The read-only routes about the whole agent. Each response is computed at the time of the request."""

    def __init__(self, status: AgentStatus, event_bus: AgentEventBus) -> None:
        self._status = status
        self._event_bus = event_bus

    def register(self, routes: FeatureRoutes) -> None:
        """Register the routes."""
        routes.get("/livez", self._liveness, cost=RouteCost.CHEAP)
        routes.get("/readyz", self._readiness, cost=RouteCost.CHEAP)
        routes.get("/v1/status", lambda _request: json_response(200, self._status.view()))
        routes.get("/v1/quorum", lambda _request: json_response(200, self._status.running_quorum()))
        routes.get("/v1/elections/{election}", self._one_election)
        routes.get("/v1/events", self._events, cost=RouteCost.STREAM)

    def _liveness(self, _request: HttpRequest) -> HttpResponse:
        alive = self._status.alive()
        return json_response(200 if alive else 503, {"alive": alive})

    def _readiness(self, _request: HttpRequest) -> HttpResponse:
        reasons = self._status.unready_reasons()
        return json_response(503 if reasons else 200, {"ready": not reasons, "reasons": reasons})

    def _one_election(self, _request: HttpRequest, election: str) -> HttpResponse:
        views = {view.election: view for view in self._status.view().elections}
        if election not in views:
            return no_such_election(views, election)
        return json_response(200, views[election])

    def _events(self, _request: HttpRequest) -> HttpResponse:
        """Open a stream that starts with the agent's full state, and continues with each event."""
        snapshot = {"event": "snapshot", "status": self._status.view()}
        return HttpResponse(200, json_line(snapshot), subscribe=self._event_bus.subscribe)


def register_feature_state_route(routes: FeatureRoutes, states: Callable[[], Mapping[str, bool]]) -> None:
    """Register `/v1/features`. `states` returns whether each supervised feature is up, by name."""

    def features(_request: HttpRequest) -> HttpResponse:
        return json_response(200, {"features": [{"name": name, "up": up} for name, up in states().items()]})

    routes.get("/v1/features", features, cost=RouteCost.CHEAP)
