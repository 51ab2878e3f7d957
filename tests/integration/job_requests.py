"""Requests to `jobs.lua` on a real server."""

from leader.election.rules.calls import LeaseHolder
from leader.jobs.claims.redis_calls import call_jobs
from leader.jobs.claims.runs import (
    ClaimScheduledRun,
    JobRunsRedisRequest,
    RunOperationResult,
    TickOperation,
)
from leader.model.runs import RunRecord, RunState
from leader.redis_client.client import RedisServerClient
from tests.integration.instances_on_servers import (
    TIMEOUT_NS,
    holder,
)

HOLDER = holder(4610)
GAP_MS = 60_000


def run(nonce: str, state: RunState = RunState.RUNNING, *, job: str = "report", **more: int) -> RunRecord:
    """Build a run record with default values."""
    return RunRecord(job, nonce, state, "n1", "default", 4610, 1_790_000_000_000, **more)


def claim(nonce: str, *judged: str, lease_holder: LeaseHolder = HOLDER) -> ClaimScheduledRun:
    """Build a claim that lists the runs that the claimant has already judged."""
    return ClaimScheduledRun(lease_holder, run(nonce), GAP_MS, judged)


async def ask(
    instance: RedisServerClient, operation: TickOperation, job: str = "report"
) -> RunOperationResult:
    """The answer to one operation."""
    reply = await call_jobs(instance, [JobRunsRedisRequest(job, operation)], timeout_ns=TIMEOUT_NS)
    return reply.results[0]
