"""Routes that need the complete job history, and therefore wait while it is loading."""

import asyncio

from leader.base.scheduling import wait_for_event
from leader.http_server.http import HttpRequest, HttpResponse, deferred, error_response
from leader.http_server.router import FeatureRoutes, Handler, HandlerContext, Router
from leader.records.store import LOADING_MESSAGE

LOAD_TIMEOUT_S = 1.0
"""How long a request waits for the loading. It is shorter than the clients' timeouts."""


class RoutesAfterLoading(FeatureRoutes):
    """A feature's routes that wait briefly for the event `loaded`, and respond with status 503 without it."""

    def __init__(self, name: str, router: Router, context: HandlerContext, loaded: asyncio.Event) -> None:
        super().__init__(name, router.routes, context)
        self._loaded = loaded

    def call(self, handler: Handler, request: HttpRequest, parameters: dict[str, str]) -> HttpResponse:
        """Run a handler once the job history is loaded."""
        if self._loaded.is_set():
            return super().call(handler, request, parameters)

        async def produce() -> HttpResponse:
            await wait_for_event(self._loaded, LOAD_TIMEOUT_S)
            if not self._loaded.is_set():
                return error_response(503, f"{LOADING_MESSAGE}: try again")
            response = self.call(handler, request, parameters)
            return response if response.produce is None else await response.produce()

        return deferred(produce)
