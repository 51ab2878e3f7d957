"""The job coordinator's work besides claiming ticks: refreshing and reporting runs."""

import asyncio
from dataclasses import replace

import pytest

from leader.agent.cluster_callbacks import ClusterStateCallbacks
from leader.base.event_bus import AgentEventBus
from leader.base.scheduling import RedisHeartbeatSchedule
from leader.claims import run_refresh, run_tracker
from leader.claims.coordinator import JobCoordinator
from leader.claims.run_reports import RedisJobReply, RedisJobRequestWorker
from leader.claims.run_tracker import JobCoordinatorContext
from leader.claims.runs import (
    ClaimScheduledRun,
    JobRunsRedisRequest,
    ReportRunOutcome,
    RunOperationResult,
    RunOperationVerdict,
    RunRecord,
    RunState,
)
from leader.claims.tick_claim import JobClaimRequest
from leader.election.rules.calls import LeaseHolder
from leader.election.rules.quorum import JointQuorum
from leader.election.shutdown import HandoverBlockingJobs
from tests.support.polling import WAIT_TIMEOUT_S, eventually

NAMES = ("1", "2", "3")
HEARTBEAT_NS = 10_000_000


class FakeJobWorker(RedisJobRequestWorker):
    """A worker that grants claims once `may_reply` is set, and records reported runs."""

    def __init__(self, name: str, *, answers: bool) -> None:
        self.name = name
        self.may_reply = asyncio.Event()
        if answers:
            self.may_reply.set()
        self.reports: list[RunRecord] = []

    async def run(self) -> None:
        """Do nothing, as no requests are queued."""

    async def read_digests(self) -> dict[str, str]:
        """Report one stored job."""
        return {"report": ""}

    async def request(self, call: JobRunsRedisRequest) -> RedisJobReply | None:
        """Grant a claim, or record a report."""
        match call.operation:
            case ClaimScheduledRun(run=run):
                await self.may_reply.wait()
                return RedisJobReply(self.name, RunOperationResult(RunOperationVerdict.GRANTED, (run,)))
            case ReportRunOutcome(run=run):
                self.reports.append(run)
        return RedisJobReply(self.name, RunOperationResult(RunOperationVerdict.SEEN, ()))


class HangingJobWorker(FakeJobWorker):
    """A worker whose server never replies."""

    async def request(self, call: JobRunsRedisRequest) -> RedisJobReply | None:
        """Never return."""
        await asyncio.Event().wait()
        return await super().request(call)


async def test_hung_server_does_not_block_run_refresh(monkeypatch: pytest.MonkeyPatch) -> None:
    """With a long lease, the request timeout is longer than any client waits for the job list."""
    monkeypatch.setattr(run_refresh, "FETCH_TIMEOUT_S", 0.01)
    workers = {name: HangingJobWorker(name, answers=False) for name in NAMES}
    cluster_state = ClusterStateCallbacks(
        lambda _: None, lambda: frozenset(NAMES), frozenset, *2 * (lambda: frozenset("a"),)
    )
    jobs = JobCoordinator(
        JobCoordinatorContext("a", workers, JointQuorum((NAMES,)), 3_600_000),
        cluster_state,
        HandoverBlockingJobs(),
        AgentEventBus("a"),
        RedisHeartbeatSchedule(0, HEARTBEAT_NS),
    )
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        await jobs.runs.refresh()


async def test_run_with_pending_claim_is_not_reported_as_interrupted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """One server has granted the claim and the others are slow. The job will start, and must not be rerun."""
    monkeypatch.setattr(run_tracker, "RECONNECT_TIMEOUT_NS", 1_000_000)
    workers = {name: FakeJobWorker(name, answers=name == "1") for name in NAMES}
    cluster_state = ClusterStateCallbacks(
        *(lambda _: LeaseHolder("a", "i", 7), lambda: frozenset(NAMES), frozenset),
        *2 * (lambda: frozenset("a"),),
    )
    jobs = JobCoordinator(
        JobCoordinatorContext("a", workers, JointQuorum((NAMES,)), 10_000),
        cluster_state,
        HandoverBlockingJobs(),
        AgentEventBus("a"),
        RedisHeartbeatSchedule(0, HEARTBEAT_NS),
    )
    coordinator_task = asyncio.create_task(jobs.run())
    claim_task = asyncio.create_task(
        jobs.claim(JobClaimRequest("report", "mine", "a", "default", 0, 45_000, 20_000))
    )
    await eventually(lambda: any(view.runs[0].ms_ago > 50 for view in jobs.runs.views("report")))
    assert [view.runs[0].state for view in jobs.runs.views("report")] == [RunState.RUNNING]
    for worker in workers.values():
        worker.may_reply.set()
    assert await claim_task is not None
    coordinator_task.cancel()
    assert not any(run.state is RunState.INTERRUPTED for run in workers["1"].reports)


async def test_run_that_connects_after_reporting_its_end_stays_done() -> None:
    """A run's connection and its end arrive on two connections, and may be read in either order."""
    workers = {name: FakeJobWorker(name, answers=True) for name in NAMES}
    cluster_state = ClusterStateCallbacks(
        *(lambda _: LeaseHolder("a", "i", 7), lambda: frozenset(NAMES), frozenset),
        *2 * (lambda: frozenset("a"),),
    )
    jobs = JobCoordinator(
        JobCoordinatorContext("a", workers, JointQuorum((NAMES,)), 10_000),
        cluster_state,
        HandoverBlockingJobs(),
        AgentEventBus("a"),
        RedisHeartbeatSchedule(0, HEARTBEAT_NS),
    )
    coordinator_task = asyncio.create_task(jobs.run())
    run = RunRecord("report", "mine", RunState.RUNNING, "a", "default", 7, 0)
    await jobs.runs.report_end(replace(run, state=RunState.DONE)).wait()
    jobs.runs.connect(run)()
    await jobs.runs.report_end(replace(run, nonce="later", state=RunState.DONE)).wait()
    coordinator_task.cancel()
    assert {report.state for worker in workers.values() for report in worker.reports} == {RunState.DONE}
    assert [view.runs[0].state for view in jobs.runs.views("report")] == [RunState.DONE]
