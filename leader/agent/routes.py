"""Routing of API requests to responses, independent of sockets and wire encoding."""

from dataclasses import asdict, fields
from functools import partial

from leader.alerts import routes as alert_routes
from leader.base import clock
from leader.base.snapshot import LeadershipStatus
from leader.claims import routes as job_routes
from leader.inventory.routes import inventory_document
from leader.job_history.routes import job_status, route_job_control_request
from leader.node.routes import route_control_request
from leader.server.http import (
    READ_METHODS,
    HttpRequest,
    HttpResponse,
    deferred,
    error_response,
    json_line,
    json_response,
    no_such_election,
    sanitize_header,
    split_path,
)
from leader.server.source import ApiBackendInterface

MAX_REFRESH_S = 3600
LEADERSHIP_FIELDS = tuple(field.name for field in fields(LeadershipStatus))


def respond(source: ApiBackendInterface, request: HttpRequest) -> HttpResponse:
    """Route a request and return its response."""
    parts = split_path(request.target)
    path = "/".join(parts)
    if request.has_origin and request.method not in READ_METHODS:
        message = "a web page may not make changes: send no Origin header"
        return error_response(403, message, (("Leader-Error", message),))
    change = (
        job_routes.route_job_request(source, request, parts)
        or route_job_control_request(source, request, parts)
        or alert_routes.route_test_alert(source, request, path)
        or route_control_request(source, request, parts)
    )
    if change is not None:
        return change
    response = route_read_request(source, parts, request.target.partition("?")[2])
    if response is None:
        available = "/, /v1/status, /v1/history, /v1/jobs, /v1/events, /leader, /livez, /readyz, /metrics"
        return error_response(404, f"there is no {path}: see {available}")
    if request.method not in READ_METHODS:
        return error_response(405, f"{path} is read-only: use GET", (("Allow", ", ".join(READ_METHODS)),))
    return response


def route_read_request(source: ApiBackendInterface, parts: list[str], query: str) -> HttpResponse | None:  # noqa: C901, PLR0911, PLR0912 - one for each route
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
            return json_response(200, source.view())
        case ["", "v1", "quorum"]:
            return json_response(200, source.running_quorum())
        case ["", "v1", "history"]:
            return json_response(200, source.history())
        case ["", "v1", "inventory"]:
            document = inventory_document(source.about().node, source.inventories(), clock.wall_ms())
            return json_response(200, document)
        case ["", "v1", "uncertain-runs"]:
            return json_response(200, {"reports": source.uncertain_runs()})
        case ["", "v1", "problems"]:
            return alert_routes.problems(source, query)
        case ["", "v1", "events"]:
            return HttpResponse(200, json_line(snapshot(source)), subscribe=source.subscribe)
        case ["", "v1", "elections", election, "guard"]:
            return guard(source, election, for_claimed_run=query == "claimed")
        case ["", "v1", "elections", election, "work"]:
            return work(source, election)
        case ["", "v1", "jobs"]:
            return job_routes.jobs(source)
        case ["", "v1", "jobs", job]:
            return job_routes.one_job(source, job)
        case ["", "v1", "job-status"]:
            return job_status(source)
        case ["", "v1", "job-status", job]:
            return job_status(source, job)
        case ["", "metrics"]:
            return metrics(source)
        case ["", "livez"]:
            alive = source.alive()
            return json_response(200 if alive else 503, {"alive": alive})
        case ["", "readyz"]:
            reasons = source.unready_reasons()
            return json_response(503 if reasons else 200, {"ready": not reasons, "reasons": reasons})
        case _:
            return None


def leader(source: ApiBackendInterface, election: str) -> HttpResponse:
    """Respond with 200 if this node is the leader and 503 if not; wait if the agent does not know yet."""
    if election not in source.elections():
        return no_such_election(source.elections(), election)
    if not source.is_known(election):
        return deferred(partial(_leader_once_known, source, election))
    leadership = source.leadership(election)
    content = {name: getattr(leadership, name) for name in LEADERSHIP_FIELDS}
    if not leadership.unknown:
        del content["unknown"]
    return json_response(200 if leadership.leader else 503, content, leadership_headers(leadership))


async def _leader_once_known(source: ApiBackendInterface, election: str) -> HttpResponse:
    """Wait until the agent knows whether this node is the leader, then respond with the result.

    A restarted agent may still recover its lease, so an immediate "not the leader" could be wrong.
    """
    await source.wait_until_known(election)
    return leader(source, election)


def leadership_headers(leadership: LeadershipStatus) -> tuple[tuple[str, str], ...]:
    """Return the leadership state as headers, for clients that parse no JSON."""
    return (
        ("Leader-Remaining-Ms", str(leadership.remaining_ms)),
        ("Leader-Term", str(leadership.term)),
        ("Leader-Node", sanitize_header(leadership.node)),
        ("Leader-Holder", sanitize_header(leadership.holder)),
        *((("Leader-Unknown", leadership.unknown),) if leadership.unknown else ()),
    )


def metrics(source: ApiBackendInterface) -> HttpResponse:
    """Respond to a Prometheus scrape, importing the library (1.8 MB of memory) on first use."""
    from leader.agent.metrics import render  # noqa: PLC0415 - saves memory until the first request

    return render(source)


def page(source: ApiBackendInterface, query: str) -> HttpResponse:
    """Respond with the HTML status page; `/?every=10` makes it refresh every 10 seconds."""
    from leader.tui.page import POLICY, write_page  # noqa: PLC0415 - as above

    headers = [("Content-Security-Policy", POLICY)]
    if query:
        name, _, every = query.partition("=")
        if name != "every" or not every.isdecimal() or not 0 < float(every) <= MAX_REFRESH_S:
            return error_response(
                400, f"/?{query} is not a page: use /, or /?every=10 for one that reloads itself"
            )
        headers.append(("Refresh", every))
    text = write_page(source.view(), source.history(), source.job_operations().report(), source.problems())
    return HttpResponse(200, text.encode(), tuple(headers), content_type="text/html; charset=utf-8")


def guard(source: ApiBackendInterface, election: str, *, for_claimed_run: bool) -> HttpResponse:
    """Open an event stream that tells a running job when to stop because this node's leadership ends.

    A planned leadership hand-over waits for the stream to close. While a hand-over is waiting for jobs to
    finish, new streams are rejected. `for_claimed_run` exempts a job that was already granted its run.
    """
    if election not in source.elections():
        return no_such_election(source.elections(), election)
    if source.control().is_draining(election) and not for_claimed_run:
        return error_response(503, f"this node is about to hand {election} over, so no new job starts here")
    about = {"event": "guarding", **asdict(source.about())}
    return HttpResponse(200, json_line(about), subscribe=partial(source.guard, election))


def one_election(source: ApiBackendInterface, election: str) -> HttpResponse:
    """Respond with the details of one election."""
    for view in source.view().elections:
        if view.election == election:
            return json_response(200, view)
    return no_such_election(source.elections(), election)


def work(source: ApiBackendInterface, election: str) -> HttpResponse:
    """Respond with the jobs that are running on this node and depend on its leadership of `election`."""
    if election not in source.elections():
        return no_such_election(source.elections(), election)
    running = source.control().work(election)
    due = {"due_line": running.due_line} if running.due_line else {}
    return json_response(200, {"election": election, "running": str(running) if running else "", **due})


def snapshot(source: ApiBackendInterface) -> dict[str, object]:
    """Return the first event of a stream: the agent's full state."""
    return {"event": "snapshot", "status": source.view()}
