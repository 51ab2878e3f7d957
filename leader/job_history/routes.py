"""Routes that list jobs and their runs, stop, disable, enable and clear jobs, and read their output.

Output is read with a POST. Browsers add an Origin header to every POST, and those are rejected, so no web
page can read it even through a proxy to the Unix socket.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from difflib import get_close_matches
from functools import partial

from leader.base.durations import MAX_PAUSE_MS
from leader.base.sanitize import MAX_NAME_LENGTH
from leader.base.snapshot import JobView
from leader.errors import Refused
from leader.job_history.service import JOBS_PER_SLICE, JobManagementService
from leader.job_history.status import MAX_REASON_CHARS, JobStatus, JobStatusReport
from leader.server.http import HttpRequest, HttpResponse, deferred, error_response, json_line, json_response
from leader.server.peers import PeerCredentials
from leader.server.permissions import ApiPermissions
from leader.server.request_body import BadRequestError, JsonRequestBody
from leader.server.router import FeatureRoutes

MAX_MATCHES = 5
JobAction = Callable[
    [JobManagementService, Sequence[JobStatus], JsonRequestBody, PeerCredentials], Awaitable[object]
]


class JobListRoutes:
    """The read-only routes that list jobs. The service is looked up for each request.

    `read_jobs` updates the named job's history from Redis and returns it; all jobs if the name is "".
    """

    def __init__(
        self,
        service: Callable[[], JobManagementService],
        read_jobs: Callable[[str], Awaitable[tuple[JobView, ...]]],
    ) -> None:
        self._service = service
        self._read_jobs = read_jobs

    def register(self, routes: FeatureRoutes) -> None:
        """Register the routes."""
        routes.get("/v1/jobs", self._all_jobs)
        routes.get("/v1/jobs/{job}", self._one_job)
        routes.get("/v1/job-status", self._job_status)
        routes.get("/v1/job-status/{job}", self._job_status)

    def _all_jobs(self, _request: HttpRequest) -> HttpResponse:
        """Respond with all jobs and their recent runs, freshly read from the Redis servers."""

        async def produce() -> HttpResponse:
            return json_response(200, {"jobs": await self._read_jobs("")})

        # Concurrent requests share one read, so that they cannot delay lease renewals.
        return replace(deferred(produce), is_shareable=True)

    def _one_job(self, _request: HttpRequest, job: str) -> HttpResponse:
        """Respond with one job and its recent runs."""

        async def produce() -> HttpResponse:
            found = await self._read_jobs(job)
            if not found:
                return error_response(404, f"no run of job {job!r} is known: see /v1/jobs")
            return json_response(200, found[0])

        return deferred(produce)

    def _job_status(self, _request: HttpRequest, job: str = "") -> HttpResponse:
        """Respond with the status of all jobs or, if `job` is given, the status and runs of that job."""

        async def produce() -> HttpResponse:
            service = self._service()
            await service.wait_synced()
            report = await service.report_in_slices(job)
            if job and not report.jobs:
                return await _no_such_job(service, job)
            return HttpResponse(200, await encode_in_slices(report))

        return deferred(produce)


class JobControlRoutes:
    """The routes for an operator's actions on a job. The service is looked up for each request."""

    def __init__(self, service: Callable[[], JobManagementService], permissions: ApiPermissions) -> None:
        self._service = service
        self._permissions = permissions

    def register(self, routes: FeatureRoutes) -> None:
        """Register the routes."""
        for action in ACTIONS:
            routes.post("/v1/jobs/{job+}/" + action, partial(self._act, action), reason="needs permission")

    def _act(self, action: str, request: HttpRequest, job: str) -> HttpResponse:
        """Check the client's permission at once, and run the action asynchronously."""
        peer = request.peer
        denial = self._permissions.control_denial_reason(peer)
        # The job's own user may read its output, so the service checks the permission for `logs`.
        if peer is None or (denial and action != "logs"):
            return self._permissions.deny(request, denial)

        async def produce() -> HttpResponse:
            try:
                return await _execute(self._service(), ACTIONS[action], job, request.body, peer)
            except BadRequestError as error:
                return error_response(400, str(error))
            except PermissionError as error:
                return self._permissions.deny(request, str(error))
            except Refused as error:
                return error_response(409, str(error))

        return deferred(produce)


async def _execute(
    service: JobManagementService, action: JobAction, name: str, data: bytes, peer: PeerCredentials
) -> HttpResponse:
    """Apply an operator's action, such as disabling, to the job called `name`.

    Several elections can have a job of that name. All are affected unless the request body `data` picks one.
    """
    body = JsonRequestBody(data)
    election = body.name("election", "") if body.has("election") else None
    await service.wait_synced()
    jobs = service.report(name).jobs
    if not jobs:
        return await _no_such_job(service, name)
    if selected := [job for job in jobs if election in (None, job.election)]:
        return json_response(200, await action(service, selected, body, peer))
    elections = ", ".join(job.election for job in jobs)
    message = f"election {election} has no job {name}: it is in {elections}"
    return json_response(404, {"error": message, "matches": []})


async def encode_in_slices(report: JobStatusReport) -> bytes:
    """Return `json_line(report)`, and let the event loop run meanwhile, so that renewals are not delayed."""
    slices = []
    for start in range(0, len(report.jobs), JOBS_PER_SLICE):
        array = json_line(report.jobs[start : start + JOBS_PER_SLICE])
        slices.append(array.removeprefix(b"[").removesuffix(b"]\n"))
        await asyncio.sleep(0)
    # Quotes inside strings are escaped, so only the field itself can match.
    return json_line(replace(report, jobs=())).replace(b'"jobs": []', b'"jobs": [%b]' % b", ".join(slices))


async def _no_such_job(service: JobManagementService, name: str) -> HttpResponse:
    """Build a 404 response for an unknown job that suggests similar job names, substring matches first."""
    name = name[: MAX_NAME_LENGTH + 1]
    names = sorted({job.job for job in (await service.report_in_slices()).jobs})
    containing = [other for other in names if name.lower() in other.lower()]
    matches = list(dict.fromkeys(containing + get_close_matches(name, names)))[:MAX_MATCHES]
    advice = f"did you mean {', '.join(matches)}?" if matches else "see leader jobs"
    return json_response(404, {"error": f"there is no job {name!r}: {advice}", "matches": matches})


async def _disable(
    service: JobManagementService, jobs: Sequence[JobStatus], body: JsonRequestBody, peer: PeerCredentials
) -> object:
    for_ms = body.number("for_ms", 0, MAX_PAUSE_MS) if body.has("for_ms") else None
    if for_ms == 0:
        raise BadRequestError(
            "for_ms must be more than 0: leave it out to disable the job until it is enabled"
        )
    warning = await service.disable(jobs, body.text("reason", MAX_REASON_CHARS), for_ms, peer)
    return _change_result(service, jobs, warning, changed=True)


async def _enable(
    service: JobManagementService, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    warning = await service.enable(jobs, peer)
    return _change_result(service, jobs, warning, changed=any(job.disabled for job in jobs))


async def _clear(
    service: JobManagementService, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    warning = await service.clear(jobs, peer)
    changed = any(job.failure or (job.running and job.skips_in_a_row) for job in jobs)
    return _change_result(service, jobs, warning, changed=changed)


async def _stop(
    service: JobManagementService, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    warning = await service.stop(jobs, peer)
    return _change_result(service, jobs, warning, changed=any(job.running for job in jobs))


async def _logs(
    service: JobManagementService, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    return service.output(jobs, peer)


def _change_result(
    service: JobManagementService, jobs: Sequence[JobStatus], warning: str, *, changed: bool
) -> object:
    elections = {job.election for job in jobs}
    current = [replace(job, runs=()) for job in service.report(jobs[0].job).jobs if job.election in elections]
    return {"changed": changed, "warning": warning, "jobs": current}


ACTIONS: dict[str, JobAction] = {
    "disable": _disable,
    "enable": _enable,
    "clear": _clear,
    "stop": _stop,
    "logs": _logs,
}
