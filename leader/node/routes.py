"""Routes for operators: POST requests from authorized users on the Unix socket."""

from collections.abc import Awaitable, Callable
from dataclasses import asdict
from functools import partial

from leader.errors import Refused
from leader.server.http import (
    HttpRequest,
    HttpResponse,
    deferred,
    error_response,
    json_response,
    no_such_election,
)
from leader.server.peers import PeerCredentials
from leader.server.request_body import MAX_DURATION_MS, BadRequestError, JsonRequestBody, validate_name
from leader.server.source import ApiBackendInterface, StepDownRequest

MAX_REASON_LENGTH = 200
MAX_PAUSE_MS = 10 * 366 * 24 * 3600 * 1000
ControlHandler = Callable[[ApiBackendInterface, JsonRequestBody, PeerCredentials], HttpResponse]
"""Validates an operator's request, raising `BadRequestError`, and defers its execution."""


def route_control_request(
    source: ApiBackendInterface, request: HttpRequest, parts: list[str]
) -> HttpResponse | None:
    """Route a request to step down, pause, resume or forget a node; return None for other paths.

    Permissions and the body are checked at once; the action itself runs asynchronously.
    """
    handler = _find_handler(parts)
    if handler is None:
        return None
    path = "/".join(parts)
    if request.method != "POST":
        return error_response(405, f"{path} changes state: use POST", (("Allow", "POST"),))
    forbidden = source.control_denial_reason(request.peer)
    if forbidden or request.peer is None:
        source.control().log_denied(path, forbidden, request.peer)
        return error_response(403, forbidden)
    try:
        return handler(source, JsonRequestBody(request.body), request.peer)
    except BadRequestError as error:
        return error_response(400, str(error))


def _find_handler(parts: list[str]) -> ControlHandler | None:
    match parts:
        case ["", "v1", "elections", election, "step-down"]:
            return partial(step_down, election)
        case ["", "v1", "pause"]:
            return pause
        case ["", "v1", "resume"]:
            return resume
        case ["", "v1", "nodes", node, "forget"]:
            return partial(forget, node)
        case _:
            return None


def _defer_action(action: Callable[[], Awaitable[object]]) -> HttpResponse:
    """Build an HTTP response that runs `action` asynchronously and sends its result as JSON.

    If the action raises `Refused`, the client receives status 409.
    """

    async def execute() -> HttpResponse:
        try:
            return json_response(200, await action())
        except Refused as error:
            return error_response(409, str(error))

    return deferred(execute)


def step_down(
    election: str, source: ApiBackendInterface, body: JsonRequestBody, peer: PeerCredentials
) -> HttpResponse:
    """Hand over the leadership, and respond once this node has stopped leading."""
    request = StepDownRequest(
        election,
        to=body.name("to", "") if body.has("to") else None,
        drains=body.flag("drain"),
        is_forced=body.flag("force"),
        timeout_ms=body.number("timeout_ms", MAX_DURATION_MS),
        within_term=body.number("within_term", 0),
        within_job=body.name("within_job", "") if body.has("within_job") else "",
    )
    if election not in source.elections():
        return no_such_election(source.elections(), election)

    async def action() -> object:
        result = asdict(await source.control().step_down(request, peer))
        if not result["warning"]:
            del result["warning"]
        return result

    return _defer_action(action)


def pause(source: ApiBackendInterface, body: JsonRequestBody, peer: PeerCredentials) -> HttpResponse:
    """Handle an API request to pause this node, which prevents it from being the leader."""
    reason = body.text("reason", MAX_REASON_LENGTH)
    for_ms = body.number("for_ms", 0, MAX_PAUSE_MS) if body.has("for_ms") else None
    if for_ms == 0:
        raise BadRequestError(
            "for_ms must be more than 0: leave it out for a pause that lasts until it is resumed"
        )

    async def action() -> object:
        paused = await source.control().pause(reason, for_ms, peer)
        return {**asdict(paused.pause), "warning": paused.warning}

    return _defer_action(action)


def resume(source: ApiBackendInterface, _body: JsonRequestBody, peer: PeerCredentials) -> HttpResponse:
    """Handle an API request to end this node's pause, so that it can become the leader again."""

    async def action() -> object:
        return {"resumed": await source.control().resume(peer)}

    return _defer_action(action)


def forget(
    node: str, source: ApiBackendInterface, _body: JsonRequestBody, peer: PeerCredentials
) -> HttpResponse:
    """Remove a departed node from the cluster's list of known nodes."""
    name = validate_name(node, "node")

    async def action() -> object:
        await source.control().forget(name, peer)
        return {"forgotten": True}

    return _defer_action(action)
