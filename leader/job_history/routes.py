"""Routes for the status of jobs, for disabling, enabling and clearing them, and for reading their output.

Output is read with a POST. Browsers add an Origin header to every POST, and those are rejected, so no web
page can read it even through a proxy to the Unix socket.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from leader.base.sanitize import MAX_NAME_LENGTH
from leader.errors import Refused
from leader.job_history.status import MAX_REASON_CHARS, JobStatus
from leader.node.routes import MAX_PAUSE_MS
from leader.server.http import HttpRequest, HttpResponse, deferred, error_response, json_response
from leader.server.job_operations import JobControlInterface
from leader.server.peers import PeerCredentials
from leader.server.request_body import BadRequestError, JsonRequestBody
from leader.server.source import ApiBackendInterface

MAX_MATCHES = 5
JobAction = Callable[
    [JobControlInterface, Sequence[JobStatus], JsonRequestBody, PeerCredentials], Awaitable[object]
]


def job_status(source: ApiBackendInterface, job: str = "") -> HttpResponse:
    """Respond with the status of all jobs or, if `job` is given, the status and runs of that job."""

    async def produce() -> HttpResponse:
        operations = source.job_operations()
        await operations.wait_synced()
        report = operations.report(job)
        return json_response(200, report) if report.jobs or not job else _no_such_job(operations, job)

    return deferred(produce)


def route_job_control_request(
    source: ApiBackendInterface, request: HttpRequest, parts: list[str]
) -> HttpResponse | None:
    """Route an operator's request about a job, such as disabling it; return None for other paths.

    Permissions are checked at once; the action itself runs asynchronously.
    """
    match parts:
        case ["", "v1", "jobs", job, action] if job and action in ACTIONS:
            path, peer = "/".join(parts), request.peer
        case _:
            return None
    if request.method != "POST":
        return error_response(405, f"{path} needs permission: use POST", (("Allow", "POST"),))
    forbidden = source.control_denial_reason(peer)
    if peer is None or (forbidden and action != "logs"):  # the job's own user may read its output
        source.control().log_denied(path, forbidden, peer)
        return error_response(403, forbidden)

    async def produce() -> HttpResponse:
        try:
            return await _execute(source.job_operations(), ACTIONS[action], job, request.body, peer)
        except BadRequestError as error:
            return error_response(400, str(error))
        except PermissionError as error:
            source.control().log_denied(path, str(error), peer)
            return error_response(403, str(error))
        except Refused as error:
            return error_response(409, str(error))

    return deferred(produce)


async def _execute(
    operations: JobControlInterface, action: JobAction, name: str, data: bytes, peer: PeerCredentials
) -> HttpResponse:
    """Apply an operator's action, such as disabling, to the job called `name`.

    Several elections can have a job of that name. All are affected unless the request body `data` picks one.
    """
    body = JsonRequestBody(data)
    election = body.name("election", "") if body.has("election") else None
    await operations.wait_synced()
    jobs = operations.report(name).jobs
    if not jobs:
        return _no_such_job(operations, name)
    if selected := [job for job in jobs if election in (None, job.election)]:
        return json_response(200, await action(operations, selected, body, peer))
    elections = ", ".join(job.election for job in jobs)
    message = f"election {election} has no job {name}: it is in {elections}"
    return json_response(404, {"error": message, "matches": []})


def _no_such_job(operations: JobControlInterface, name: str) -> HttpResponse:
    """Build a 404 response for an unknown job that suggests similar job names, substring matches first."""
    from difflib import get_close_matches  # noqa: PLC0415 - rarely needed; saves agent memory

    name = name[: MAX_NAME_LENGTH + 1]
    names = sorted({job.job for job in operations.report().jobs})
    containing = [other for other in names if name.lower() in other.lower()]
    matches = list(dict.fromkeys(containing + get_close_matches(name, names)))[:MAX_MATCHES]
    advice = f"did you mean {', '.join(matches)}?" if matches else "see leader jobs"
    return json_response(404, {"error": f"there is no job {name!r}: {advice}", "matches": matches})


async def _disable(
    operations: JobControlInterface, jobs: Sequence[JobStatus], body: JsonRequestBody, peer: PeerCredentials
) -> object:
    for_ms = body.number("for_ms", 0, MAX_PAUSE_MS) if body.has("for_ms") else None
    if for_ms == 0:
        raise BadRequestError(
            "for_ms must be more than 0: leave it out to disable the job until it is enabled"
        )
    warning = await operations.disable(jobs, body.text("reason", MAX_REASON_CHARS), for_ms, peer)
    return _change_result(operations, jobs, warning, changed=True)


async def _enable(
    operations: JobControlInterface, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    warning = await operations.enable(jobs, peer)
    return _change_result(operations, jobs, warning, changed=any(job.disabled for job in jobs))


async def _clear(
    operations: JobControlInterface, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    warning = await operations.clear(jobs, peer)
    changed = any(job.failure or (job.running and job.skips_in_a_row) for job in jobs)
    return _change_result(operations, jobs, warning, changed=changed)


async def _logs(
    operations: JobControlInterface, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    return operations.output(jobs, peer)


def _change_result(
    operations: JobControlInterface, jobs: Sequence[JobStatus], warning: str, *, changed: bool
) -> object:
    elections = {job.election for job in jobs}
    current = [
        replace(job, runs=()) for job in operations.report(jobs[0].job).jobs if job.election in elections
    ]
    return {"changed": changed, "warning": warning, "jobs": current}


ACTIONS: dict[str, JobAction] = {"disable": _disable, "enable": _enable, "clear": _clear, "logs": _logs}
