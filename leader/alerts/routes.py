"""Routes for the list of problems and for test notifications."""

from collections.abc import Awaitable, Callable

from leader.alerts.service import AlertService
from leader.base.documents import internal_fields
from leader.base.steps import Steps
from leader.http_server.http import (
    HttpRequest,
    HttpResponse,
    deferred,
    deferred_action,
    json_line,
    json_response,
    json_response_in_steps,
    respond_in_slices,
    sliced,
)
from leader.http_server.permissions import ApiPermissions
from leader.http_server.router import FeatureRoutes


class AlertRoutes:
    """The routes of the alert service, which is looked up for each request.

    `refresh_runs` fetches the recent runs of all jobs from Redis.
    """

    def __init__(
        self,
        service: Callable[[], AlertService],
        refresh_runs: Callable[[], Awaitable[object]],
        permissions: ApiPermissions,
    ) -> None:
        self._service = service
        self._refresh_runs = refresh_runs
        self._permissions = permissions

    def register(self, routes: FeatureRoutes) -> None:
        """Register the routes."""
        routes.get("/v1/problems", self._problems)
        routes.get("/v1/drift", self._drift)
        routes.post("/v1/test-alert", self._test_alert, reason="sends a message")

    def _drift(self, _request: HttpRequest) -> HttpResponse:
        return HttpResponse(200, json_line(self._service().drift(), internal_fields))

    def _problems(self, request: HttpRequest) -> HttpResponse:
        """Respond with the cluster's current problems, such as failed jobs.

        With `?refresh`, first read the job runs from Redis, in case a Pub/Sub message was lost.
        """
        if request.query == "refresh":
            return deferred(lambda: self._refreshed_problems(request))
        return sliced(request, self._report)

    async def _refreshed_problems(self, request: HttpRequest) -> HttpResponse:
        await self._refresh_runs()
        return await respond_in_slices(request, self._report())

    def _report(self) -> Steps[HttpResponse]:
        service = self._service()
        of_jobs = yield from service.job_problems()
        return (yield from json_response_in_steps(service.problems(of_jobs)))

    def _test_alert(self, request: HttpRequest) -> HttpResponse:
        """Check the client's permission at once, and send a test alert asynchronously."""
        if denial := self._permissions.control_denial_reason(request.peer):
            return self._permissions.deny(request, denial)
        return deferred_action(self._send_test_alert)

    async def _send_test_alert(self) -> HttpResponse:
        errors = await self._service().send_test()
        return json_response(200, {"results": [{"delivered": not text, "error": text} for text in errors]})
