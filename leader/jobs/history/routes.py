"""Routes that list jobs and their runs, stop, disable, enable and clear jobs, and read their output.

Output is read with a POST. Browsers add an Origin header to every POST, and those are rejected, so no web
page can read it even through a proxy to the Unix socket.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from difflib import SequenceMatcher
from functools import partial

from leader.base.durations import MAX_PAUSE_MS
from leader.base.sanitize import MAX_NAME_LENGTH, looks_generated
from leader.base.snapshot import JobView
from leader.base.steps import Steps, collect
from leader.http_server.http import (
    HttpRequest,
    HttpResponse,
    deferred,
    deferred_action,
    error_response,
    json_response,
    json_response_in_steps,
    respond_in_slices,
)
from leader.http_server.peers import PeerCredentials
from leader.http_server.permissions import ApiPermissions
from leader.http_server.request_body import BadRequestError, JsonRequestBody
from leader.http_server.router import FeatureRoutes
from leader.jobs.history.service import JobManagementService
from leader.model.job_status import MAX_REASON_CHARS, JobStatus
from leader.model.node_groups import NODE_GROUPS_QUERY, with_node_groups

MAX_MATCHES, MAX_SIMILAR_NAMES, MIN_SIMILARITY = 5, 3, 0.6
MAX_CANDIDATES = 10
type JobAction = Callable[
    [JobManagementService, Sequence[JobStatus], JsonRequestBody, PeerCredentials], Awaitable[object]
]
type AllJobsAction = Callable[[JobManagementService, JsonRequestBody, PeerCredentials], Awaitable[object]]


class JobListRoutes:
    """The read-only routes that list jobs.

    `refresh_runs` updates the named job's history from Redis, and `views` returns it. "" means all jobs.
    """

    def __init__(
        self,
        service: JobManagementService,
        refresh_runs: Callable[[str], Awaitable[object]],
        views: Callable[[str], Steps[list[JobView]]],
    ) -> None:
        self._service = service
        self._refresh_runs = refresh_runs
        self._views = views

    def register(self, routes: FeatureRoutes) -> None:
        """Register the routes."""
        routes.get("/v1/jobs", self._all_jobs)
        routes.get("/v1/jobs/{job}", self._one_job)
        routes.get("/v1/job-status", self._job_status)
        routes.get("/v1/job-status/{job}", self._job_status)

    def _all_jobs(self, request: HttpRequest) -> HttpResponse:
        """Respond with all jobs and their recent runs, freshly read from the Redis servers."""

        def compute() -> Steps[HttpResponse]:
            return (yield from json_response_in_steps({"jobs": (yield from self._views(""))}))

        async def produce() -> HttpResponse:
            await self._refresh_runs("")
            return await respond_in_slices(request, compute())

        # Concurrent requests share one read, so that they cannot delay lease renewals.
        return replace(deferred(produce), is_shareable=True)

    def _one_job(self, request: HttpRequest, job: str) -> HttpResponse:
        """Respond with one job and its recent runs."""

        def compute(exact: str) -> Steps[HttpResponse]:
            found = yield from self._views(exact)
            if not found:
                return error_response(404, f"no run of job {job!r} is known: see /v1/jobs")
            return json_response(200, found[0])

        async def produce() -> HttpResponse:
            names = self._service.names()
            if candidates := names.candidates(job):
                return _ambiguous_job(job, candidates)
            await self._refresh_runs(exact := names.resolve(job))
            return await respond_in_slices(request, compute(exact))

        return deferred(produce)

    def _job_status(self, request: HttpRequest, job: str = "") -> HttpResponse:
        """Respond with the status of all jobs or, if `job` is given, the status and runs of that job."""

        def compute(exact: str) -> Steps[HttpResponse]:
            report = yield from self._service.report(exact)
            if job and not report.jobs:
                return (yield from _no_such_job(self._service, job))
            content = (yield from with_node_groups(report)) if request.query == NODE_GROUPS_QUERY else report
            return (yield from json_response_in_steps(content))

        async def produce() -> HttpResponse:
            exact = await resolve_job(self._service, job)
            return await respond_in_slices(request, compute(exact)) if isinstance(exact, str) else exact

        return deferred(produce)


class JobControlRoutes:
    """The routes for an operator's actions on jobs."""

    def __init__(self, service: JobManagementService, permissions: ApiPermissions) -> None:
        self._service = service
        self._permissions = permissions

    def register(self, routes: FeatureRoutes) -> None:
        """Register the routes."""
        for action in ACTIONS:
            routes.post("/v1/jobs/{job+}/" + action, partial(self._act, action), reason="needs permission")
        for name, act in ALL_JOBS_ACTIONS.items():
            routes.post(f"/v1/all-jobs/{name}", partial(self._act_on_all, act), reason="needs permission")

    def _act_on_all(self, action: AllJobsAction, request: HttpRequest) -> HttpResponse:
        peer = request.peer
        denial = self._permissions.control_denial_reason(peer)
        if peer is None or denial:
            return self._permissions.deny(request, denial)

        async def execute() -> HttpResponse:
            return json_response(200, await action(self._service, JsonRequestBody(request.body), peer))

        return self._respond(request, execute)

    def _act(self, action: str, request: HttpRequest, job: str) -> HttpResponse:
        """Check the client's permission at once, and run the action asynchronously."""
        peer = request.peer
        denial = self._permissions.job_change_denial_reason(peer)
        # The service checks who owns the job. A user may read their output even if they may not run jobs.
        if peer is None or (denial and action != "logs"):
            return self._permissions.deny(request, denial)
        return self._respond(request, lambda: _execute(self._service, ACTIONS[action], job, request, peer))

    def _respond(self, request: HttpRequest, execute: Callable[[], Awaitable[HttpResponse]]) -> HttpResponse:
        async def produce() -> HttpResponse:
            try:
                return await execute()
            except PermissionError as error:
                return self._permissions.deny(request, str(error))

        return deferred_action(produce)


async def _execute(
    service: JobManagementService, action: JobAction, typed: str, request: HttpRequest, peer: PeerCredentials
) -> HttpResponse:
    """Apply an operator's action, such as disabling, to the job with the `typed` name.

    Several elections can have a job of that name. All are affected unless the request body picks one.
    """
    body = JsonRequestBody(request.body)
    election = body.name("election", "") if body.has("election") else None
    name = await resolve_job(service, typed)
    if not isinstance(name, str):
        return name
    jobs = service.jobs_named(name)
    if not jobs:
        return await respond_in_slices(request, _no_such_job(service, name))
    if selected := [job for job in jobs if election in (None, job.election)]:
        return json_response(200, await action(service, selected, body, peer))
    elections = ", ".join(job.election for job in jobs)
    message = f"election {election} has no job {service.names().shown(name)}: it is in {elections}"
    return json_response(404, {"error": message, "matches": []})


async def resolve_job(service: JobManagementService, typed: str) -> str | HttpResponse:
    """Return the exact name for a short one, any other name unchanged, or a 404 if it is ambiguous."""
    await service.wait_synced(typed)
    names = service.names()
    candidates = names.candidates(typed)
    return _ambiguous_job(typed, candidates) if candidates else names.resolve(typed)


async def find_job(service: JobManagementService, request: HttpRequest, typed: str) -> str | HttpResponse:
    """Return the exact name of a job that a crontab or a history has, or else the 404 response."""
    name = await resolve_job(service, typed)
    if isinstance(name, str) and not service.jobs_named(name):
        return await respond_in_slices(request, _no_such_job(service, name))
    return name


def _ambiguous_job(typed: str, candidates: Sequence[str]) -> HttpResponse:
    matches = candidates[:MAX_CANDIDATES]
    more = f" and {len(candidates) - len(matches)} more in leader jobs" if candidates != matches else ""
    reason = "has a line number, which may be another job's by now" if ":" in typed else "is ambiguous"
    message = f"the name {typed} {reason}: choose from {', '.join(matches)}{more}"
    return json_response(404, {"error": message, "matches": matches})


def _no_such_job(service: JobManagementService, name: str) -> Steps[HttpResponse]:
    """Build a 404 response for an unknown job that suggests similar job names, substring matches first."""
    name = name[: MAX_NAME_LENGTH + 1]
    names = service.names().all_shown(job.job for job in (yield from service.report()).jobs)
    # A generated name changes with each edit of its line, so its program is the best hint.
    wanted = name.rpartition("-")[0] if looks_generated(name) else name.partition("@")[0]
    matcher = SequenceMatcher(b=name)

    def score(other: str) -> tuple[float, str] | None:
        matcher.set_seq1(other)
        is_similar = matcher.quick_ratio() >= MIN_SIMILARITY and matcher.ratio() >= MIN_SIMILARITY
        return (matcher.ratio(), other) if is_similar else None

    scores = yield from collect(score, names)
    similar = [other for _, other in sorted(scores, reverse=True)[:MAX_SIMILAR_NAMES]]
    containing = [other for other in names if wanted and wanted.lower() in other.lower()]
    matches = list(dict.fromkeys(containing + similar))[:MAX_MATCHES]
    advice = f"did you mean {', '.join(matches)}?" if matches else "see leader jobs"
    return json_response(404, {"error": f"there is no job {name!r}: {advice}", "matches": matches})


def _parse_disable(body: JsonRequestBody) -> tuple[str, int | None]:
    """Return the reason and the duration of a disable."""
    for_ms = body.number("for_ms", 0, MAX_PAUSE_MS) if body.has("for_ms") else None
    if for_ms == 0:
        raise BadRequestError(
            "for_ms must be more than 0: leave it out to disable the job until it is enabled"
        )
    return body.text("reason", MAX_REASON_CHARS), for_ms


async def _disable(
    service: JobManagementService, jobs: Sequence[JobStatus], body: JsonRequestBody, peer: PeerCredentials
) -> object:
    warning = await service.disable(jobs, *_parse_disable(body), peer)
    return _change_result(service, jobs, warning, changed=True)


async def _enable(
    service: JobManagementService, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    changed = any(map(service.is_disabled, jobs))
    warning = await service.enable(jobs, peer)
    return _change_result(service, jobs, warning, changed=changed)


async def _clear(
    service: JobManagementService, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    changed = any(map(service.is_clearable, jobs))
    warning = await service.clear(jobs, peer)
    return _change_result(service, jobs, warning, changed=changed)


async def _stop(
    service: JobManagementService, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    runs, warning = await service.stop(jobs, peer)
    changed = bool(runs) or any(job.running for job in jobs)
    return _change_result(service, jobs, warning, changed=changed) | {"stopped_runs": runs}


async def _logs(
    service: JobManagementService, jobs: Sequence[JobStatus], _body: JsonRequestBody, peer: PeerCredentials
) -> object:
    return service.output(jobs, peer)


def _change_result(
    service: JobManagementService, jobs: Sequence[JobStatus], warning: str, *, changed: bool
) -> dict[str, object]:
    elections = {job.election for job in jobs}
    current = [replace(job, runs=()) for job in service.jobs_named(jobs[0].job) if job.election in elections]
    return {"changed": changed, "warning": warning, "jobs": current}


ACTIONS: dict[str, JobAction] = {
    "disable": _disable,
    "enable": _enable,
    "clear": _clear,
    "stop": _stop,
    "logs": _logs,
}
ALL_JOBS_ACTIONS: dict[str, AllJobsAction] = {
    "disable": lambda service, body, peer: service.disable_all(*_parse_disable(body), peer),
    "enable": lambda service, _body, peer: service.enable_all(peer),
    # It changes nothing, but it starts a sync, which not every reader may do.
    "active-runs": lambda service, body, _peer: service.active_runs(
        body.text("within_job", MAX_NAME_LENGTH), body.text("within_election", MAX_NAME_LENGTH)
    ),
}
