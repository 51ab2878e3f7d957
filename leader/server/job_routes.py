"""Routes for claiming ticks, reporting runs and reading the job ledger.

The agent decides claims. Any user who can open the socket may read; a POST is authorized by the peer
credentials that the kernel reports.
"""

import asyncio
from dataclasses import replace
from functools import partial
from secrets import token_hex

from leader import clock
from leader.durations import format_duration
from leader.protocol.gap import DEFAULT_GAP_MS, LONGEST_GAP_MS, default_wait_ms, longest_wait_ms
from leader.protocol.runs import Run, RunState
from leader.protocol.snapshot import JobView
from leader.protocol.tick_claim import Decision, Wish
from leader.server.http import (
    Request,
    Response,
    deferred,
    document,
    line,
    no_such_election,
    printable,
    refusal,
)
from leader.server.request_body import Body, Unfit, name_of
from leader.server.source import Source

ENDS = (RunState.DONE, RunState.FAILED, RunState.STOPPED)
RECORDED_S = 2.0
"""How long the response to a result report waits for a majority to store it."""


def change(source: Source, request: Request, parts: list[str]) -> Response | None:
    """Handle a claim, run or end request; return None for any other path."""
    match parts:
        case ["", "v1", "jobs", job, what] if what in CHANGES:
            if request.method != "POST":
                return refusal(405, f"{'/'.join(parts)} changes state: use POST", (("Allow", "POST"),))
            if forbidden := source.forbids_claims(request.peer):
                return refused(403, forbidden)
            try:
                return CHANGES[what](source, job, Body(request.body))
            except Unfit as error:
                return refused(400, str(error))
        case _:
            return None


def refused(status: int, sentence: str) -> Response:
    """Build an error response that repeats the message in a header, since `leader once` parses no JSON."""
    return refusal(status, sentence, (("Leader-Error", printable(sentence)),))


# Claims.


def claim(source: Source, job: str, body: Body) -> Response:
    """Validate a claim request and defer the response until the claim is decided.

    Raises:
        BadRequestError: the body is invalid.
    """
    wish = _wish(source, job, body)
    if wish.election not in source.elections():
        return no_such_election(source.elections(), wish.election)
    return deferred(partial(_decided, source, wish))


def _wish(source: Source, job: str, body: Body) -> Wish:
    gap_ms = body.number("gap_ms", DEFAULT_GAP_MS, LONGEST_GAP_MS)
    wait_ms = body.number("wait_ms", default_wait_ms(gap_ms, source.about().lease_ms), LONGEST_GAP_MS)
    most_ms = longest_wait_ms(gap_ms)
    if body.has("wait_ms") and wait_ms > most_ms:
        raise Unfit(f"wait_ms {wait_ms} is more than {most_ms}: a late caller could start the run again")
    return Wish(
        job=name_of(job, "job"),
        nonce=body.name("nonce", token_hex(16)),
        node=source.about().node,
        election=body.name("election", "default"),
        tick_ms=body.number("tick_ms", clock.wall_ms(), clock.LATEST_MS),
        gap_ms=gap_ms,
        wait_ms=wait_ms,
        overlaps=body.choice("overlap", ("allow", "skip")) == "allow",
        reruns_interrupted=body.flag("rerun_interrupted"),
        called_at=body.called_at(),
        by_hand=body.flag("by_hand"),
    )


def _rounded(wait_ms: int) -> int:
    """Round waits of 1 s or more to 0.1 s, hiding the milliseconds spent before the request."""
    return round(wait_ms, -2) if wait_ms >= clock.SECOND_MS else wait_ms


async def _decided(source: Source, wish: Wish) -> Response:
    tick = await source.claim(wish)
    if tick is None or tick.decision is None:
        return _told(
            wish, "undecided", error="the agent stops or restarts before this run is decided: try again"
        )
    decision = str(tick.decision)
    if tick.decision is Decision.YOURS:
        about = source.about()
        called = clock.utc_iso(wish.tick_ms)
        return _told(wish, decision, cluster=about.cluster, node=about.node, term=tick.term, tick=called)
    if tick.decision is Decision.MISSED:
        waited, why = format_duration(_rounded(wish.wait_ms)), source.why_not_claimed(wish.election)
        hint = "" if wish.wait_ms else "; give it time with --wait, or with a --gap of more than 15s"
        return _told(wish, decision, error=f"no node has started this job within {waited}: {why}{hint}")
    other = tick.in_the_way
    if other is None:
        return _told(wish, decision)
    return _told(
        wish,
        decision,
        node=other.node,
        term=other.term,
        tick=clock.utc_iso(other.tick_ms),
        state=str(other.state),
    )


def _told(wish: Wish, claim: str, **more: str | int) -> Response:
    """Build a claim response, with the decision and its details in both the body and the headers."""
    content = {"claim": claim, "job": wish.job, "election": wish.election, "nonce": wish.nonce, **more}
    headers = tuple((f"Leader-{name.title()}", printable(str(value))) for name, value in content.items())
    return document(503 if "error" in more else 200, content, headers)


# Runs.


def _run(source: Source, job: str, body: Body, state: RunState) -> Run:
    if not body.has("nonce"):
        raise Unfit("the nonce of the claim is missing: send it to identify the run")
    return Run(
        job=name_of(job, "job"),
        nonce=body.name("nonce", ""),
        state=state,
        node=source.about().node,
        election=body.name("election", "default"),
        term=body.number("term", 0),
        tick_ms=body.number("tick_ms", clock.wall_ms(), clock.LATEST_MS),
        age_ms=(clock.now_ns() - body.called_at()) // clock.MILLISECOND_NS,
        duration_ms=body.number("duration_ms", 0),
        code=body.number("code", 0, 255),
    )


def run(source: Source, job: str, body: Body) -> Response:
    """Open the stream that marks a run as active for as long as its client stays connected.

    Raises:
        BadRequestError: the body is invalid.
    """
    found = _run(source, job, body, RunState.RUNNING)
    return Response(
        200, line({"event": "running", "job": job}), joins=lambda _listener: source.run_connected(found)
    )


def end(source: Source, job: str, body: Body) -> Response:
    """Record a run's result, and respond with whether a majority of the instances has stored it.

    Raises:
        BadRequestError: the body is invalid.
    """
    state = RunState(body.choice("state", tuple(map(str, ENDS))))
    return deferred(partial(_recorded, source, _run(source, job, body, state)))


async def _recorded(source: Source, ended: Run) -> Response:
    written = source.run_ended(ended)
    try:
        async with asyncio.timeout(RECORDED_S):
            await written.wait()
    except TimeoutError:
        return document(202, {"recorded": False})
    return document(200, {"recorded": True})


CHANGES = {"claim": claim, "run": run, "end": end}


# The ledger.


def jobs(source: Source) -> Response:
    """Respond with all jobs and their recent ticks, freshly read from the instances."""

    async def later() -> Response:
        return document(200, {"jobs": await source.jobs()})

    return replace(deferred(later), is_common=True)


def one_job(source: Source, job: str) -> Response:
    """Respond with one job and its recent ticks."""

    async def later() -> Response:
        found: tuple[JobView, ...] = await source.jobs(job)
        if not found:
            return refusal(404, f"no run of job {job!r} is known: see /v1/jobs")
        return document(200, found[0])

    return deferred(later)
