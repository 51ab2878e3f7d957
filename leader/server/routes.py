"""Which answer belongs to which request: a pure function of the source, the method and the target.

Knows nothing of sockets, connections or bytes on a wire.
"""

from collections.abc import Awaitable, Callable
from dataclasses import asdict, fields
from functools import partial

from leader import clock
from leader.errors import Refused
from leader.protocol.snapshot import Leadership
from leader.server import job_routes
from leader.server.http import (
    LONGEST_MS,
    READ,
    Body,
    Request,
    Response,
    Unfit,
    deferred,
    document,
    line,
    name_of,
    no_such_election,
    parts_of,
    printable,
    refusal,
)
from leader.server.peers import Peer
from leader.server.source import Source, StepDown

LONGEST_REASON = 200
LONGEST_PAUSE_MS = 10 * 366 * 24 * 3600 * 1000
LONGEST_EVERY_S = 3600
LEADERSHIP_FIELDS = tuple(field.name for field in fields(Leadership))
Act = Callable[[Source, Body, Peer], Response]
"""Does what an operator asks for; raises Unfit if the body is wrong, Refused if it may not be."""


def respond(source: Source, request: Request) -> Response:
    """The answer to one request, whatever it asks for."""
    parts = parts_of(request.target)
    path = "/".join(parts)
    if request.is_of_page and request.method not in READ:
        sentence = "a web page may change nothing here, whoever reads it: send no Origin header"
        return refusal(403, sentence, (("Leader-Error", sentence),))
    change = job_routes.change(source, request, parts) or steer(source, request, parts)
    if change is not None:
        return change
    answer = find(source, parts, request.target.partition("?")[2])
    if answer is None:
        there = "/, /v1/status, /v1/history, /v1/jobs, /v1/events, /leader, /livez, /readyz, /metrics"
        return refusal(404, f"there is no {path}: see {there}")
    if request.method not in READ:
        return refusal(405, f"{path} is only read: use GET", (("Allow", ", ".join(READ)),))
    return answer


def find(source: Source, parts: list[str], query: str) -> Response | None:  # noqa: C901, PLR0911, PLR0912 - one for each route
    """What stands at a path, or nothing."""
    match parts:
        case ["", ""]:
            return page(source, query)
        case ["", "leader"]:
            return leader(source, "default")
        case ["", "v1", "elections", election, "leader"]:
            return leader(source, election)
        case ["", "v1", "elections", election]:
            return one_election(source, election)
        case ["", "v1", "status"]:
            return document(200, source.view())
        case ["", "v1", "history"]:
            return document(200, source.history())
        case ["", "v1", "events"]:
            return Response(200, line(snapshot(source)), joins=source.subscribe)
        case ["", "v1", "elections", election, "guard"]:
            return guard(source, election)
        case ["", "v1", "elections", election, "work"]:
            return work(source, election)
        case ["", "v1", "jobs"]:
            return job_routes.jobs(source)
        case ["", "v1", "jobs", job]:
            return job_routes.one_job(source, job)
        case ["", "metrics"]:
            return metrics(source)
        case ["", "livez"]:
            alive = source.alive()
            return document(200 if alive else 503, {"alive": alive})
        case ["", "readyz"]:
            reasons = source.unready()
            return document(503 if reasons else 200, {"ready": not reasons, "reasons": reasons})
        case _:
            return None


def leader(source: Source, election: str) -> Response:
    """Whether this node leads: 200 or 503, and in headers all that a caller needs; once that is decided."""
    if election not in source.elections():
        return no_such_election(source.elections(), election)
    if not source.is_known(election):
        return deferred(partial(_leader_once_known, source, election))
    leadership = source.leadership(election)
    content = {name: getattr(leadership, name) for name in LEADERSHIP_FIELDS}
    if not leadership.unknown:
        del content["unknown"]
    return document(200 if leadership.leader else 503, content, leadership_headers(leadership))


async def _leader_once_known(source: Source, election: str) -> Response:
    """The same, from an agent that was just restarted: a no would be wrong if it goes on leading."""
    await source.known(election)
    return leader(source, election)


def leadership_headers(leadership: Leadership) -> tuple[tuple[str, str], ...]:
    """The same as in the body, for callers without JSON."""
    return (
        ("Leader-Remaining-Ms", str(leadership.remaining_ms)),
        ("Leader-Term", str(leadership.term)),
        ("Leader-Node", printable(leadership.node)),
        ("Leader-Holder", printable(leadership.holder)),
        *((("Leader-Unknown", leadership.unknown),) if leadership.unknown else ()),
    )


def metrics(source: Source) -> Response:
    """What Prometheus scrapes; its library, 1.8 MB of memory, is loaded only where somebody does."""
    from leader.server.metrics import render  # noqa: PLC0415 - an agent that nobody scrapes stays small

    return render(source)


def page(source: Source, query: str) -> Response:
    """The page for people; it reloads itself if the query asks for that, as in `/?every=10`."""
    from leader.tui.page import POLICY, write_page  # noqa: PLC0415 - as above

    headers = [("Content-Security-Policy", POLICY)]
    if query:
        name, _, every = query.partition("=")
        if name != "every" or not every.isdecimal() or not 0 < int(every) <= LONGEST_EVERY_S:
            return refusal(400, f"/?{query} is no page: use /, or /?every=10 for one that reloads itself")
        headers.append(("Refresh", every))
    text = write_page(source.view(), source.history(), clock.utc_iso(clock.wall_ms()))
    return Response(200, text.encode(), tuple(headers), kind="text/html; charset=utf-8")


def guard(source: Source, election: str) -> Response:
    """A stream for whoever runs jobs while this node leads: it says when they must end, and is waited for."""
    if election not in source.elections():
        return no_such_election(source.elections(), election)
    if source.control().drains(election):
        return refusal(503, f"this node is about to hand {election} over, so no new job starts here")
    about = {"event": "guarding", **asdict(source.about())}
    return Response(200, line(about), joins=partial(source.guard, election))


def one_election(source: Source, election: str) -> Response:
    """One election in detail."""
    for view in source.view().elections:
        if view.election == election:
            return document(200, view)
    return no_such_election(source.elections(), election)


def snapshot(source: Source) -> dict[str, object]:
    """The first line of a stream of events: all that is known before the first change."""
    return {"event": "snapshot", "status": source.view()}


# How an operator steers the agent: by a POST on the Unix socket, of a user that is allowed to.


def steer(source: Source, request: Request, parts: list[str]) -> Response | None:
    """What a request to steer the agent is answered; None if its path is not of that kind."""
    act = _act(parts)
    if act is None:
        return None
    path = "/".join(parts)
    if request.method != "POST":
        return refusal(405, f"{path} changes something: use POST", (("Allow", "POST"),))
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


def work(source: Source, election: str) -> Response:
    """What runs here under one leadership."""
    if election not in source.elections():
        return no_such_election(source.elections(), election)
    running = source.control().work(election)
    return document(200, {"election": election, "running": str(running) if running else ""})


def _defer_action(action: Callable[[], Awaitable[object]]) -> Response:
    """Run a validated action once it has a waiting slot; respond with its result, or 409 if it is refused."""

    async def execute() -> Response:
        try:
            return document(200, await action())
        except Refused as error:
            return refusal(409, str(error))

    return deferred(execute)


def step_down(election: str, source: Source, body: Body, peer: Peer) -> Response:
    """Hand over; the answer comes once the leadership is over here."""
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
