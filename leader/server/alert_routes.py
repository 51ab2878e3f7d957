"""Routes for the list of problems and for test notifications."""

from leader.errors import Refused
from leader.server.http import HttpRequest, HttpResponse, deferred, error_response, json_response
from leader.server.source import ApiBackendInterface

TEST_PATH = "/v1/test-alert"


def problems(source: ApiBackendInterface, query: str) -> HttpResponse:
    """Respond with the cluster problems that this node detects.

    `?refresh` first reads the job runs from Redis, in case Pub/Sub did not deliver them.
    """

    async def produce() -> HttpResponse:
        await source.refresh_jobs()
        return json_response(200, source.problems())

    return deferred(produce) if query == "refresh" else json_response(200, source.problems())


def route_test_alert(source: ApiBackendInterface, request: HttpRequest, path: str) -> HttpResponse | None:
    """Authorize a test notification and defer its delivery; return None for other paths."""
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
