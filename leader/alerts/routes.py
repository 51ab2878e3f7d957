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


def register_alert_routes(
    routes: FeatureRoutes,
    service: Callable[[], AlertService],
    refresh_runs: Callable[[], Awaitable[object]],
    permissions: ApiPermissions,
) -> None:
    """Register the routes of the alert service, which is looked up for each request.

    `refresh_runs` fetches the recent runs of all jobs from Redis.
    """

    def report() -> Steps[HttpResponse]:
        alerts = service()
        of_jobs = yield from alerts.job_problems()
        return (yield from json_response_in_steps(alerts.problems(of_jobs)))

    def problems(request: HttpRequest) -> HttpResponse:
        async def refresh_and_report() -> HttpResponse:
            await refresh_runs()  # a Pub/Sub message may have been lost
            return await respond_in_slices(request, report())

        return deferred(refresh_and_report) if request.query == "refresh" else sliced(request, report)

    async def send_test_alert() -> HttpResponse:
        errors = await service().send_test()
        return json_response(200, {"results": [{"delivered": not text, "error": text} for text in errors]})

    def test_alert(request: HttpRequest) -> HttpResponse:
        denial = permissions.control_denial_reason(request.peer)
        return permissions.deny(request, denial) if denial else deferred_action(send_test_alert)

    routes.get("/v1/problems", problems)
    routes.get("/v1/drift", lambda _: HttpResponse(200, json_line(service().drift(), internal_fields)))
    routes.post("/v1/test-alert", test_alert, reason="sends a message")
