"""What the agent does about ticks beside deciding them."""

import asyncio
from dataclasses import replace

import pytest

from leader.agent import run_refresh, run_tracker
from leader.agent.cluster_callbacks import ClusterStateCallbacks
from leader.agent.event_bus import AgentEventBus
from leader.agent.run_reports import RedisJobReply, RedisJobRequestWorker
from leader.agent.run_tracker import JobCoordinatorContext
from leader.agent.runs import JobCoordinator
from leader.agent.scheduling import RedisHeartbeatSchedule
from leader.agent.shutdown import HandoverBlockingJobs
from leader.protocol.calls import LeaseHolder
from leader.protocol.quorum import JointQuorum
from leader.protocol.runs import (
    ClaimScheduledRun,
    JobRunsRedisRequest,
    ReportRunOutcome,
    RunOperationResult,
    RunOperationVerdict,
    RunRecord,
    RunState,
)
from leader.protocol.tick_claim import JobClaimRequest
from tests.support.polling import WAIT_TIMEOUT_S, eventually

NAMES = ("1", "2", "3")
HEARTBEAT_NS = 10_000_000


class HandmadeLane(RedisJobRequestWorker):
    """One instance: grants a claim, or does not answer it until it is let; notes what is reported."""

    def __init__(self, name: str, *, answers: bool) -> None:
        self.name = name
        self.lets_go = asyncio.Event()
        if answers:
            self.lets_go.set()
        self.reports: list[RunRecord] = []

    async def run(self) -> None:
        """Nothing waits here."""

    async def read_digests(self) -> dict[str, str]:
        """Report one stored job."""
        return {"report": ""}

    async def request(self, call: JobRunsRedisRequest) -> RedisJobReply | None:
        """Grant, or take note."""
        match call.operation:
            case ClaimScheduledRun(run=run):
                await self.lets_go.wait()
                return RedisJobReply(self.name, RunOperationResult(RunOperationVerdict.GRANTED, (run,)))
            case ReportRunOutcome(run=run):
                self.reports.append(run)
        return RedisJobReply(self.name, RunOperationResult(RunOperationVerdict.SEEN, ()))


class HangingLane(HandmadeLane):
    """One instance that answers nothing."""

    async def request(self, call: JobRunsRedisRequest) -> RedisJobReply | None:
        """Never return."""
        await asyncio.Event().wait()
        return await super().request(call)


async def test_an_instance_that_hangs_does_not_hold_up_whoever_looks(monkeypatch: pytest.MonkeyPatch) -> None:
    """With a long lease its answer is waited for longer than anybody waits for the list of jobs."""
    monkeypatch.setattr(run_refresh, "FETCH_TIMEOUT_S", 0.01)
    lanes = {name: HangingLane(name, answers=False) for name in NAMES}
    sight = ClusterStateCallbacks(
        lambda _: None, lambda: frozenset(NAMES), frozenset, *2 * (lambda: frozenset("a"),)
    )
    jobs = JobCoordinator(
        JobCoordinatorContext("a", lanes, JointQuorum((NAMES,)), 3_600_000),
        sight,
        HandoverBlockingJobs(),
        AgentEventBus("a"),
        RedisHeartbeatSchedule(0, HEARTBEAT_NS),
    )
    async with asyncio.timeout(WAIT_TIMEOUT_S):
        await jobs.runs.refresh()


async def test_a_tick_that_is_still_being_decided_is_not_called_interrupted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """One instance has it, the others are slow: the job starts in the end, and may not be run again."""
    monkeypatch.setattr(run_tracker, "RECONNECT_TIMEOUT_NS", 1_000_000)
    lanes = {name: HandmadeLane(name, answers=name == "1") for name in NAMES}
    sight = ClusterStateCallbacks(
        *(lambda _: LeaseHolder("a", "i", 7), lambda: frozenset(NAMES), frozenset),
        *2 * (lambda: frozenset("a"),),
    )
    jobs = JobCoordinator(
        JobCoordinatorContext("a", lanes, JointQuorum((NAMES,)), 10_000),
        sight,
        HandoverBlockingJobs(),
        AgentEventBus("a"),
        RedisHeartbeatSchedule(0, HEARTBEAT_NS),
    )
    caring = asyncio.create_task(jobs.run())
    deciding = asyncio.create_task(
        jobs.claim(JobClaimRequest("report", "mine", "a", "default", 0, 45_000, 20_000))
    )
    await eventually(lambda: any(view.runs[0].ms_ago > 50 for view in jobs.runs.views("report")))
    assert [view.runs[0].state for view in jobs.runs.views("report")] == [RunState.RUNNING]
    for lane in lanes.values():
        lane.lets_go.set()
    assert await deciding is not None
    caring.cancel()
    assert not any(run.state is RunState.INTERRUPTED for run in lanes["1"].reports)


async def test_a_run_that_is_heard_of_after_its_end_has_ended() -> None:
    """Its connection and its end come on two connections, and may be read in either order."""
    lanes = {name: HandmadeLane(name, answers=True) for name in NAMES}
    sight = ClusterStateCallbacks(
        *(lambda _: LeaseHolder("a", "i", 7), lambda: frozenset(NAMES), frozenset),
        *2 * (lambda: frozenset("a"),),
    )
    jobs = JobCoordinator(
        JobCoordinatorContext("a", lanes, JointQuorum((NAMES,)), 10_000),
        sight,
        HandoverBlockingJobs(),
        AgentEventBus("a"),
        RedisHeartbeatSchedule(0, HEARTBEAT_NS),
    )
    caring = asyncio.create_task(jobs.run())
    run = RunRecord("report", "mine", RunState.RUNNING, "a", "default", 7, 0)
    await jobs.runs.report_end(replace(run, state=RunState.DONE)).wait()
    jobs.runs.connect(run)()
    await jobs.runs.report_end(replace(run, nonce="later", state=RunState.DONE)).wait()
    caring.cancel()
    assert {report.state for lane in lanes.values() for report in lane.reports} == {RunState.DONE}
    assert [view.runs[0].state for view in jobs.runs.views("report")] == [RunState.DONE]
