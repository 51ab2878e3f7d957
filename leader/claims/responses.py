"""Responses to claims. Their content is repeated in headers, since `leader once` parses no JSON."""

from dataclasses import replace

from leader.base import clock
from leader.claims.runs import RunRecord
from leader.claims.tick_claim import JobClaimRequest
from leader.server.http import HttpResponse, error_response, json_response, sanitize_header


def job_error_response(status: int, message: str) -> HttpResponse:
    """Build an error response that repeats the message in a header, since `leader once` parses no JSON."""
    return error_response(status, message, (("Leader-Error", sanitize_header(message)),))


def with_flag(response: HttpResponse, header: str) -> HttpResponse:
    """Return the response with an additional header whose value is "true"."""
    return replace(response, headers=(*response.headers, (header, "true")))


def conflict_response(request: JobClaimRequest, decision: str, other: RunRecord | None) -> HttpResponse:
    """Build the response to a claim that another run prevents, with the details of that run if known."""
    if other is None:
        return claim_response(request, decision)
    return claim_response(
        request,
        decision,
        node=other.node,
        term=other.term,
        tick=clock.utc_iso(other.tick_ms),
        state=str(other.state),
    )


def claim_response(request: JobClaimRequest, claim: str, **details: str | int) -> HttpResponse:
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
