"""Routes for the list of problems and for test notifications."""

from leader.errors import Refused
from leader.server.http import HttpRequest, HttpResponse, deferred, error_response, json_response
from leader.server.source import ApiBackendInterface

TEST_PATH = "/v1/test-alert"


def problems(source: ApiBackendInterface, query: str) -> HttpResponse:
    """Answer an API request for the cluster's current problems, such as failed jobs.

    With `?refresh`, first read the job runs from Redis, in case a Pub/Sub message was lost.
    """

    async def produce() -> HttpResponse:
        await source.refresh_jobs()
        return json_response(200, source.problems())

    return deferred(produce) if query == "refresh" else json_response(200, source.problems())


def route_test_alert(source: ApiBackendInterface, request: HttpRequest, path: str) -> HttpResponse | None:
    """Handle an API request to send a test alert; return None if `path` is another endpoint.

    The caller's permission is checked at once, and the alert is sent asynchronously.
    """
    if path != TEST_PATH:
        return None
    if request.method != "POST":
        return error_response(405, f"{path} sends a message: use POST", (("Allow", "POST"),))
    if forbidden := source.control_denial_reason(request.peer):
        source.control().log_denied(path, forbidden, request.peer)
        return error_response(403, forbidden)

    async def produce() -> HttpResponse:
        try:
            errors = await source.send_test_alert()
        except Refused as error:
            return error_response(409, str(error))
        return json_response(200, {"results": [{"delivered": not text, "error": text} for text in errors]})

    return deferred(produce)
