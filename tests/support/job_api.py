"""Calls of a real agent's job routes, without the cost of a process per job."""

import json
from typing import Any

from leader.api.claims import Headers, JobClaimRetryState, JobInvocation, claim_tick
from leader.api.run_reporting import JobRunReportBuilder, report_end
from leader.api.transport import send_request
from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from tests.support.node import Node


def request(node: Node, path: str, body: dict[str, object] | None = None) -> tuple[int, Any]:
    """Send a GET, or a POST if there is a body; return the status and the document."""
    data = None if body is None else json.dumps(body).encode()
    status, content = send_request(str(node.socket), path, now_ns() + 20 * SECOND_NS, data)
    return status, json.loads(content)


def operate(node: Node, job: str, action: str, **body: object) -> Any:
    """Disable, enable or clear a job, or read its output, and expect success."""
    status, document = request(node, f"/v1/jobs/{job}/{action}", body)
    assert status == 200, document
    return document


def status_of(node: Node, job: str) -> dict[str, Any]:
    """Return a job's status, which is empty if the job is unknown."""
    return request(node, f"/v1/job-status/{job}")[1].get("jobs", [{}])[0]


def claim(
    node: Node, job: str, *, gap_ms: int = 0, manual: bool = False, overlap: str = "allow"
) -> tuple[Headers, JobRunReportBuilder]:
    """Claim a run; return the response and the run to report on."""
    call = JobInvocation(str(node.socket), job, "default", manual=manual)
    response = claim_tick(JobClaimRetryState(call, {"overlap": overlap}, gap_ms, None))
    return response, JobRunReportBuilder(call, int(response.get("leader-term", 0)))


def run_job(node: Node, job: str, code: int = 0, output: bytes | None = None, **options: Any) -> str:
    """Claim a run and, if it is granted, report this result. Return the decision."""
    response, run = claim(node, job, **options)
    if response["leader-claim"] == "yours":
        run.output = output
        report_end(run, "failed" if code else "done", code)
    return response["leader-claim"]


def problem_kinds(node: Node) -> list[str]:
    """Return the kinds of the problems that a node lists."""
    return [problem["kind"] for problem in request(node, "/v1/problems")[1]["problems"]]
