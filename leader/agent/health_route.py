"""The route `/health`: the result of `leader health`, for `check_http` and uptime monitors.

It costs as much as the verdict, so TCP clients queue for it as for the page. Unlike the command, it does not
query the Redis servers, which an anonymous client must not be able to load.
"""

import asyncio
from collections.abc import Callable
from functools import partial

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.base.steps import Steps
from leader.display.health import evaluate_health
from leader.http_server.http import HttpRequest, HttpResponse, respond_in_slices
from leader.http_server.router import FeatureRoutes
from leader.problems.verdict import NagiosCheckSeverity, Verdict

HEADERS = (("X-Content-Type-Options", "nosniff"),)
MAX_WAIT_NS = 3 * SECOND_NS
WAIT_INTERVAL_NS = 30 * SECOND_NS
"""The minimum time between the starts of two waits."""
POLL_INTERVAL_S = 0.2


class HealthRoute:
    """Respond with 200 if the verdict is OK, and otherwise with 503.

    Like the command, it waits for a starting agent or a new leader, so that a deploy or a hand-over pages
    nobody. But TCP requests are served one at a time. If all nodes were paused, and each of ten requests
    waited 3 s for a leader, `/metrics` would be blocked for 30 s. So the requests share one wait.
    """

    def __init__(self, read_verdict: Callable[[], Steps[Verdict]]) -> None:
        self._read_verdict = read_verdict
        self._wait_started_ns: int | None = None

    def register(self, routes: FeatureRoutes) -> None:
        """Register the route."""
        routes.get(
            "/health",
            lambda request: HttpResponse(200, produce=partial(self._respond, request), outlasts_eof=True),
        )

    async def _respond(self, request: HttpRequest) -> HttpResponse:
        while (response := await respond_in_slices(request, self._check())) is _NOT_YET:  # noqa: ASYNC110
            await asyncio.sleep(POLL_INTERVAL_S)
        return response

    def _check(self) -> Steps[HttpResponse]:
        verdict = yield from self._read_verdict()
        if (verdict.is_pending or verdict.is_electing) and self._may_wait():
            return _NOT_YET
        severity, line = evaluate_health(verdict)
        status = 200 if severity is NagiosCheckSeverity.OK else 503
        return HttpResponse(status, f"{line}\n".encode(), HEADERS, content_type="text/plain; charset=utf-8")

    def _may_wait(self) -> bool:
        now = clock.now_ns()
        if self._wait_started_ns is None or now - self._wait_started_ns >= WAIT_INTERVAL_NS:
            self._wait_started_ns = now
        return now - self._wait_started_ns < MAX_WAIT_NS


_NOT_YET = HttpResponse(503)
