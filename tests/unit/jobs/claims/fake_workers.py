"""A real claim coordinator whose workers are fakes."""

import asyncio
from collections.abc import Sequence
from types import SimpleNamespace

from leader.base import clock
from leader.base.event_bus import AgentEventBus
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.quorum import JointQuorum
from leader.election.shutdown import HandoverBlockingJobs
from leader.jobs.claims.coordinator import JobCoordinator
from leader.jobs.claims.run_reports import RedisJobReply, RedisJobRequestWorker
from leader.jobs.claims.runs import (
    ClaimScheduledRun,
    ConfirmHolder,
    JobRunsRedisRequest,
    ReadRuns,
    ReportRunOutcome,
    RunOperationResult,
    RunOperationVerdict,
)
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.jobs.history.store import JobHistoryStore
from leader.model.runs import RunRecord
from tests.support.fake_job_history import NO_SAVED_STARTS, history_in_memory

NAMES = ("1", "2", "3")
HEARTBEAT_NS = 10_000_000


class FakeJobWorker(RedisJobRequestWorker):
    """A worker that grants claims once `may_reply` is set, and records reported runs."""

    def __init__(self, name: str, *, answers: bool) -> None:
        self.name = name
        self.may_reply = asyncio.Event()
        if answers:
            self.may_reply.set()
        self.claims: list[RunRecord] = []
        self.reports: list[RunRecord] = []

    async def run(self) -> None:
        """Do nothing, as no requests are queued."""

    async def read_digests(self) -> dict[str, str]:
        """Report one stored job."""
        return {"report": ""}

    async def read_page(self, jobs: Sequence[str]) -> dict[str, tuple[RunRecord, ...]]:
        """Read each job like a single one."""
        replies = {job: await self.request(JobRunsRedisRequest(job, ReadRuns())) for job in jobs}
        return {job: reply.result.runs for job, reply in replies.items()}

    async def request(self, call: JobRunsRedisRequest) -> RedisJobReply | None:
        """Confirm the holder, grant a claim, or record a report."""
        match call.operation:
            case ConfirmHolder():
                return RedisJobReply(self.name, RunOperationResult(RunOperationVerdict.HOLDER, ()))
            case ClaimScheduledRun(run=run):
                self.claims.append(run)
                await self.may_reply.wait()
                return RedisJobReply(self.name, RunOperationResult(RunOperationVerdict.GRANTED, (run,)))
            case ReportRunOutcome(run=run):
                self.reports.append(run)
        return RedisJobReply(self.name, RunOperationResult(RunOperationVerdict.SEEN, ()))


LEADING_CLUSTER = SimpleNamespace(
    leading_term=lambda _: 7,
    holder=lambda _: LeaseHolder("a", "i", 7),
    responding=lambda: frozenset(NAMES),
    recreated_records=frozenset,
    alive=lambda: frozenset("a"),
    recently_seen=lambda: frozenset("a"),
    is_run_of_namesake=lambda _nonce: False,
    has_run_from_former_line=lambda _key, _tick_ms: False,
    was_left_to_former_cluster=lambda _tick_ms: False,
)


def make_workers(*, answers: bool = True) -> dict[str, FakeJobWorker]:
    """Build a worker for each server."""
    return {name: FakeJobWorker(name, answers=answers) for name in NAMES}


def make_coordinator(
    workers: dict[str, FakeJobWorker] | None = None,
    history: JobHistoryStore | None = None,
    lease_ms: int = 10_000,
    saved_starts=NO_SAVED_STARTS,
) -> JobCoordinator:
    """Build the coordinator of node `a`, which leads. By default, its servers grant every claim."""
    return JobCoordinator(
        node="a",
        workers=workers or make_workers(),
        voters=JointQuorum((NAMES,)),
        lease_ms=lease_ms,
        history=history or history_in_memory(),
        cluster=LEADING_CLUSTER,
        saved_starts=saved_starts,
        hold_miss=lambda _report: False,
        guards=HandoverBlockingJobs(),
        event_bus=AgentEventBus("a"),
        heartbeats=RedisHeartbeatSchedule(0, HEARTBEAT_NS),
    )


def claim_request(job: str, *, overlaps: bool = True) -> JobClaimRequest:
    """Build a request that does not wait."""
    return JobClaimRequest(job, f"{job}-call", "a", "default", clock.wall_ms(), 45_000, 0, overlaps)
