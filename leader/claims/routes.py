"""Routes for claiming ticks, reporting runs and reading the job ledger.

The agent decides claims. Any user who can open the socket may read; a POST is authorized by the peer
credentials that the kernel reports.
"""

import asyncio
from base64 import b64decode
from dataclasses import replace
from functools import partial
from secrets import token_hex

from leader.base import clock
from leader.base.durations import format_duration
from leader.base.snapshot import JobView
from leader.claims.gap import (
    DEFAULT_GAP_MS,
    MANUAL_NONCE_PREFIX,
    MAX_GAP_MS,
    MAX_OUTPUT_BYTES,
    default_wait_ms,
    max_wait_ms,
)
from leader.claims.runs import RunRecord, RunState
from leader.claims.tick_claim import JobClaimDecision, JobClaimRequest
from leader.errors import Refused
from leader.server.http import (
    HttpRequest,
    HttpResponse,
    deferred,
    error_response,
    json_line,
    json_response,
    no_such_election,
    sanitize_header,
)
from leader.server.peers import PeerCredentials
from leader.server.request_body import BadRequestError, JsonRequestBody, validate_name
from leader.server.source import ApiBackendInterface

END_STATES = (RunState.DONE, RunState.FAILED, RunState.STOPPED)
RECORD_TIMEOUT_S = 2.0
"""How long the response to a result report waits for a majority to store it."""


def route_job_request(
    source: ApiBackendInterface, request: HttpRequest, parts: list[str]
) -> HttpResponse | None:
    """Route a request to claim, start, track or end a job run; return None for any other path."""
    match parts:
        case ["", "v1", "jobs", job, action] if action in HANDLERS:
            if request.method != "POST":
                return error_response(405, f"{'/'.join(parts)} changes state: use POST", (("Allow", "POST"),))
            if forbidden := source.claim_denial_reason(request.peer):
                return job_error_response(403, forbidden)
            try:
                return HANDLERS[action](source, job, JsonRequestBody(request.body), request.peer)
            except BadRequestError as error:
                return job_error_response(400, str(error))
        case _:
            return None


def job_error_response(status: int, message: str) -> HttpResponse:
    """Build an error response that repeats the message in a header, since `leader once` parses no JSON."""
    return error_response(status, message, (("Leader-Error", sanitize_header(message)),))


# Claims.


def claim(
    source: ApiBackendInterface, job: str, body: JsonRequestBody, _peer: PeerCredentials | None
) -> HttpResponse:
    """Handle a client's request for the exclusive right to execute a scheduled run of `job`.

    The response is delayed until the agent has decided whether the client may run the job.

    Raises:
        BadRequestError: the body is invalid.
    """
    request = _parse_claim(source, job, body)
    if request.election not in source.elections():
        return no_such_election(source.elections(), request.election)
    return deferred(partial(_await_decision, source, request))


def start(
    source: ApiBackendInterface, job: str, body: JsonRequestBody, _peer: PeerCredentials | None
) -> HttpResponse:
    """Validate a request to run a job manually, and respond with whether the run may start.

    Raises:
        BadRequestError: the body is invalid.
    """
    request = _parse_claim(source, job, body, MANUAL_NONCE_PREFIX)
    if request.election not in source.elections():
        return no_such_election(source.elections(), request.election)
    return deferred(partial(_start_manual_run, source, request))


async def _start_manual_run(source: ApiBackendInterface, request: JobClaimRequest) -> HttpResponse:
    await source.wait_until_known(request.election)
    try:
        running = await source.job_operations().start_manual_run(request)
    except Refused as error:
        return job_error_response(409, str(error))
    if running.nonce == request.nonce:
        return _granted_response(source, request, running.term)
    return _conflict_response(request, JobClaimDecision.OVERLAPS, running)


def _parse_claim(
    source: ApiBackendInterface, job: str, body: JsonRequestBody, nonce_prefix: str = ""
) -> JobClaimRequest:
    nonce = body.name("nonce", nonce_prefix + token_hex(16))
    if nonce.startswith(MANUAL_NONCE_PREFIX) != bool(nonce_prefix):
        raise BadRequestError(
            f"the nonce must begin with {MANUAL_NONCE_PREFIX} for a manual run, and only then"
        )
    gap_ms = body.number("gap_ms", DEFAULT_GAP_MS, MAX_GAP_MS)
    wait_ms = body.number("wait_ms", default_wait_ms(gap_ms, source.about().lease_ms), MAX_GAP_MS)
    max_ms = max_wait_ms(gap_ms)
    if body.has("wait_ms") and wait_ms > max_ms:
        raise BadRequestError(
            f"wait_ms {wait_ms} is more than {max_ms}: a late caller could start the run again"
        )
    return JobClaimRequest(
        job=validate_name(job, "job"),
        nonce=nonce,
        node=source.about().node,
        election=body.name("election", "default"),
        tick_ms=body.number("tick_ms", clock.wall_ms(), clock.MAX_WALL_MS),
        gap_ms=gap_ms,
        wait_ms=wait_ms,
        overlaps=body.choice("overlap", ("allow", "skip")) == "allow",
        reruns_interrupted=body.flag("rerun_interrupted"),
        called_at=body.called_at(),
        by_hand=body.flag("by_hand"),
    )


def _rounded(wait_ms: int) -> int:
    """Round a timeout of 1 s or more to the nearest 100 ms, so that a message shows 4,987 ms as 5 s."""
    return round(wait_ms, -2) if wait_ms >= clock.SECOND_MS else wait_ms


async def _await_decision(source: ApiBackendInterface, request: JobClaimRequest) -> HttpResponse:
    tick = await source.claim(request)
    if tick is None or tick.decision is None:
        return _claim_response(
            request, "undecided", error="the agent stops or restarts before this run is decided: try again"
        )
    decision = str(tick.decision)
    if tick.decision is JobClaimDecision.YOURS:
        return _granted_response(source, request, tick.term)
    if tick.decision is JobClaimDecision.DISABLED:  # older clients would treat a new decision as an error
        return _with_flag(_claim_response(request, JobClaimDecision.TAKEN), "Leader-Disabled")
    if tick.decision is JobClaimDecision.MISSED:
        waited, reason = format_duration(_rounded(request.wait_ms)), source.unclaimed_reason(request.election)
        hint = "" if request.wait_ms else "; give it time with --wait, or with a --gap of more than 15s"
        return _claim_response(
            request, decision, error=f"no node has started this job within {waited}: {reason}{hint}"
        )
    return _conflict_response(request, decision, tick.conflicting_run)


def _granted_response(source: ApiBackendInterface, request: JobClaimRequest, term: int) -> HttpResponse:
    about, called = source.about(), clock.utc_iso(request.tick_ms)
    response = _claim_response(
        request, JobClaimDecision.YOURS, cluster=about.cluster, node=about.node, term=term, tick=called
    )
    return _with_flag(response, "Leader-Keep-Output") if source.keeps_output() else response


def _with_flag(response: HttpResponse, header: str) -> HttpResponse:
    return replace(response, headers=(*response.headers, (header, "true")))


def _conflict_response(request: JobClaimRequest, decision: str, other: RunRecord | None) -> HttpResponse:
    if other is None:
        return _claim_response(request, decision)
    return _claim_response(
        request,
        decision,
        node=other.node,
        term=other.term,
        tick=clock.utc_iso(other.tick_ms),
        state=str(other.state),
    )


def _claim_response(request: JobClaimRequest, claim: str, **details: str | int) -> HttpResponse:
    """Build the response that tells a client whether it may run a job.

    The decision (`claim`) and its details appear in both the JSON body and the headers.
    """
    content = {
        "claim": claim,
        "job": request.job,
        "election": request.election,
        "nonce": request.nonce,
        **details,
    }
    headers = tuple(
        (f"Leader-{name.title()}", sanitize_header(str(value))) for name, value in content.items()
    )
    return json_response(503 if "error" in details else 200, content, headers)


# Runs.


def _parse_run(source: ApiBackendInterface, job: str, body: JsonRequestBody, state: RunState) -> RunRecord:
    if not body.has("nonce"):
        raise BadRequestError("the nonce of the claim is missing: send it to identify the run")
    return RunRecord(
        job=validate_name(job, "job"),
        nonce=body.name("nonce", ""),
        state=state,
        node=source.about().node,
        election=body.name("election", "default"),
        term=body.number("term", 0),
        tick_ms=body.number("tick_ms", clock.wall_ms(), clock.MAX_WALL_MS),
        age_ms=(clock.now_ns() - body.called_at()) // clock.MILLISECOND_NS,
        duration_ms=body.number("duration_ms", 0),
        code=body.number("code", 0, 255),
    )


def run(
    source: ApiBackendInterface, job: str, body: JsonRequestBody, _peer: PeerCredentials | None
) -> HttpResponse:
    """Handle a client's report that it is running `job`.

    The response is a stream that stays open, so that the agent notices when the client disconnects.

    Raises:
        BadRequestError: the body is invalid.
    """
    found = _parse_run(source, job, body, RunState.RUNNING)
    return HttpResponse(
        200,
        json_line({"event": "running", "job": job}),
        subscribe=lambda _listener: source.run_connected(found),
    )


def end(
    source: ApiBackendInterface, job: str, body: JsonRequestBody, peer: PeerCredentials | None
) -> HttpResponse:
    """Record a run's result, and respond with whether a majority of the Redis servers has stored it.

    Raises:
        BadRequestError: the body is invalid.
    """
    state = RunState(body.choice("state", tuple(map(str, END_STATES))))
    ended, output = _parse_run(source, job, body, state), _parse_output(body)
    truncated = body.flag("output_truncated") or len(output) > MAX_OUTPUT_BYTES

    async def record() -> HttpResponse:
        written = source.run_ended(ended)
        if body.has("output") and peer is not None:
            source.job_operations().store_output(ended, output[-MAX_OUTPUT_BYTES:], peer, truncated=truncated)
        return await _await_recorded(written)

    return deferred(record)


def _parse_output(body: JsonRequestBody) -> bytes:
    try:
        return b64decode(body.text("output", 2 * MAX_OUTPUT_BYTES), validate=True)
    except ValueError:
        raise BadRequestError("output must be a string in base64") from None


async def _await_recorded(written: asyncio.Event) -> HttpResponse:
    try:
        async with asyncio.timeout(RECORD_TIMEOUT_S):
            await written.wait()
    except TimeoutError:
        return json_response(202, {"recorded": False})
    return json_response(200, {"recorded": True})


HANDLERS = {"claim": claim, "start": start, "run": run, "end": end}


# The ledger.


def jobs(source: ApiBackendInterface) -> HttpResponse:
    """Respond with all jobs and their recent runs, freshly read from the Redis servers."""

    async def later() -> HttpResponse:
        return json_response(200, {"jobs": await source.jobs()})

    return replace(deferred(later), is_shareable=True)


def one_job(source: ApiBackendInterface, job: str) -> HttpResponse:
    """Respond with one job and its recent runs."""

    async def later() -> HttpResponse:
        found: tuple[JobView, ...] = await source.jobs(job)
        if not found:
            return error_response(404, f"no run of job {job!r} is known: see /v1/jobs")
        return json_response(200, found[0])

    return deferred(later)
