"""Routing of API requests to responses, independent of sockets and wire encoding."""

from dataclasses import asdict, fields
from functools import partial

from leader import clock
from leader.protocol.snapshot import Leadership
from leader.server import job_routes
from leader.server.control_routes import steer
from leader.server.http import (
    READ,
    Request,
    Response,
    deferred,
    document,
    line,
    no_such_election,
    parts_of,
    printable,
    refusal,
)
from leader.server.source import Source

LONGEST_EVERY_S = 3600
LEADERSHIP_FIELDS = tuple(field.name for field in fields(Leadership))


def respond(source: Source, request: Request) -> Response:
    """Route a request and return its response."""
    parts = parts_of(request.target)
    path = "/".join(parts)
    if request.is_of_page and request.method not in READ:
        sentence = "a web page may not make changes: send no Origin header"
        return refusal(403, sentence, (("Leader-Error", sentence),))
    change = job_routes.change(source, request, parts) or steer(source, request, parts)
    if change is not None:
        return change
    answer = find(source, parts, request.target.partition("?")[2])
    if answer is None:
        there = "/, /v1/status, /v1/history, /v1/jobs, /v1/events, /leader, /livez, /readyz, /metrics"
        return refusal(404, f"there is no {path}: see {there}")
    if request.method not in READ:
        return refusal(405, f"{path} is read-only: use GET", (("Allow", ", ".join(READ)),))
    return answer


def find(source: Source, parts: list[str], query: str) -> Response | None:  # noqa: C901, PLR0911, PLR0912 - one for each route
    """Return the response of a read-only route, or None if the path is unknown."""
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
    """Respond with 200 if this node leads and 503 if not, waiting until that is decided."""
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
    """Wait for a restarted agent to decide, since a 503 would be wrong if it resumes its lease."""
    await source.known(election)
    return leader(source, election)


def leadership_headers(leadership: Leadership) -> tuple[tuple[str, str], ...]:
    """Return the leadership state as headers, for clients that parse no JSON."""
    return (
        ("Leader-Remaining-Ms", str(leadership.remaining_ms)),
        ("Leader-Term", str(leadership.term)),
        ("Leader-Node", printable(leadership.node)),
        ("Leader-Holder", printable(leadership.holder)),
        *((("Leader-Unknown", leadership.unknown),) if leadership.unknown else ()),
    )


def metrics(source: Source) -> Response:
    """Respond to a Prometheus scrape, importing the library (1.8 MB of memory) on first use."""
    from leader.server.metrics import render  # noqa: PLC0415 - an agent that nobody scrapes stays small

    return render(source)


def page(source: Source, query: str) -> Response:
    """Respond with the HTML status page; `/?every=10` makes it refresh every 10 seconds."""
    from leader.tui.page import POLICY, write_page  # noqa: PLC0415 - as above

    headers = [("Content-Security-Policy", POLICY)]
    if query:
        name, _, every = query.partition("=")
        if name != "every" or not every.isdecimal() or not 0 < int(every) <= LONGEST_EVERY_S:
            return refusal(400, f"/?{query} is not a page: use /, or /?every=10 for one that reloads itself")
        headers.append(("Refresh", every))
    text = write_page(source.view(), source.history(), clock.utc_iso(clock.wall_ms()))
    return Response(200, text.encode(), tuple(headers), kind="text/html; charset=utf-8")


def guard(source: Source, election: str) -> Response:
    """Open a guard stream, which signals when to stop work and delays a hand-over until it closes."""
    if election not in source.elections():
        return no_such_election(source.elections(), election)
    if source.control().drains(election):
        return refusal(503, f"this node is about to hand {election} over, so no new job starts here")
    about = {"event": "guarding", **asdict(source.about())}
    return Response(200, line(about), joins=partial(source.guard, election))


def one_election(source: Source, election: str) -> Response:
    """Respond with the details of one election."""
    for view in source.view().elections:
        if view.election == election:
            return document(200, view)
    return no_such_election(source.elections(), election)


def work(source: Source, election: str) -> Response:
    """Respond with the work running on this node under an election."""
    if election not in source.elections():
        return no_such_election(source.elections(), election)
    running = source.control().work(election)
    return document(200, {"election": election, "running": str(running) if running else ""})


def snapshot(source: Source) -> dict[str, object]:
    """Return the first event of a stream: the agent's full state."""
    return {"event": "snapshot", "status": source.view()}
