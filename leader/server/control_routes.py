"""Routes for operators: POST requests from authorized users on the Unix socket."""

from collections.abc import Awaitable, Callable
from dataclasses import asdict
from functools import partial

from leader.errors import Refused
from leader.server.http import (
    Request,
    Response,
    deferred,
    document,
    no_such_election,
    refusal,
)
from leader.server.peers import Peer
from leader.server.request_body import LONGEST_MS, Body, Unfit, name_of
from leader.server.source import Source, StepDown

LONGEST_REASON = 200
LONGEST_PAUSE_MS = 10 * 366 * 24 * 3600 * 1000
Act = Callable[[Source, Body, Peer], Response]
"""Validates an operator's request, raising `BadRequestError`, and defers its execution."""


def steer(source: Source, request: Request, parts: list[str]) -> Response | None:
    """Authorize and validate a control request, and defer its execution; return None for other paths."""
    act = _act(parts)
    if act is None:
        return None
    path = "/".join(parts)
    if request.method != "POST":
        return refusal(405, f"{path} changes state: use POST", (("Allow", "POST"),))
    forbidden = source.forbids(request.peer)
    if forbidden or request.peer is None:
        source.control().deny(path, forbidden, request.peer)
        return refusal(403, forbidden)
    try:
        return act(source, Body(request.body), request.peer)
    except Unfit as error:
        return refusal(400, str(error))


def _act(parts: list[str]) -> Act | None:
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


def _defer_action(action: Callable[[], Awaitable[object]]) -> Response:
    """Run a validated action once it has a waiting slot; respond with its result, or 409 if it is refused."""

    async def execute() -> Response:
        try:
            return document(200, await action())
        except Refused as error:
            return refusal(409, str(error))

    return deferred(execute)


def step_down(election: str, source: Source, body: Body, peer: Peer) -> Response:
    """Hand over the leadership, and respond once this node has stopped leading."""
    order = StepDown(
        election,
        to=body.name("to", "") if body.has("to") else None,
        drains=body.flag("drain"),
        is_forced=body.flag("force"),
        timeout_ms=body.number("timeout_ms", LONGEST_MS),
        within_term=body.number("within_term", 0),
        within_job=body.name("within_job", "") if body.has("within_job") else "",
    )
    if election not in source.elections():
        return no_such_election(source.elections(), election)
    return _defer_action(partial(source.control().step_down, order, peer))


def pause(source: Source, body: Body, peer: Peer) -> Response:
    """Keep this node from leading."""
    reason = body.text("reason", LONGEST_REASON)
    for_ms = body.number("for_ms", 0, LONGEST_PAUSE_MS) if body.has("for_ms") else None
    if for_ms == 0:
        raise Unfit("for_ms must be more than 0: leave it out for a pause that lasts until it is resumed")

    async def action() -> object:
        paused = await source.control().pause(reason, for_ms, peer)
        return {**asdict(paused.pause), "warning": paused.warning}

    return _defer_action(action)


def resume(source: Source, _body: Body, peer: Peer) -> Response:
    """Let this node lead again."""

    async def action() -> object:
        return {"resumed": await source.control().resume(peer)}

    return _defer_action(action)


def forget(node: str, source: Source, _body: Body, peer: Peer) -> Response:
    """Drop a node from the registry."""
    name = name_of(node, "node")

    async def action() -> object:
        await source.control().forget(name, peer)
        return {"forgotten": True}

    return _defer_action(action)
