"""Run reports reach every Redis server, with the latest state written last."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from leader.base.clock import now_ns
from leader.election.rules.quorum import JointQuorum
from leader.jobs.claims import run_reports as module
from leader.jobs.claims.run_reports import RedisJobReply, RedisJobRequestWorker, RedisRunReportWriter
from leader.jobs.claims.runs import (
    JobRunsRedisRequest,
    ReportRunOutcome,
    RunOperationResult,
    RunOperationVerdict,
)
from leader.model.runs import RunRecord, RunState
from tests.support.polling import eventually

HEARTBEAT_NS = 1_000_000
HOUR_NS = 3_600_000_000_000


class FakeJobWorker(RedisJobRequestWorker):
    """A worker that records reported states, and can hang or time out."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.may_reply = asyncio.Event()
        self.may_reply.set()
        self.times_out = False
        self.states: list[RunState] = []
        self.request_count = 0

    async def request(self, call: JobRunsRedisRequest) -> RedisJobReply | None:
        """Record the state once `may_reply` is set."""
        self.request_count += 1
        assert isinstance(call.operation, ReportRunOutcome)
        await self.may_reply.wait()
        if self.times_out:
            return None
        self.states.append(call.operation.run.state)
        return RedisJobReply(self.name, RunOperationResult(RunOperationVerdict.SEEN, ()))


def report(state: RunState) -> ReportRunOutcome:
    """Build a report of one run in this state."""
    return ReportRunOutcome(RunRecord("report", "mine", state, "a", "default", 7, 0))


@asynccontextmanager
async def running_writer(
    heartbeat_ns: int = HEARTBEAT_NS,
) -> AsyncIterator[tuple[RedisRunReportWriter, list[FakeJobWorker]]]:
    """Run a report writer with three servers."""
    reports, workers = (
        RedisRunReportWriter(heartbeat_ns, JointQuorum((tuple("123"),))),
        [FakeJobWorker(name) for name in "123"],
    )
    task = asyncio.create_task(reports.run({worker.name: worker for worker in workers}))
    try:
        yield reports, workers
    finally:
        task.cancel()


async def test_queued_end_report_is_not_replaced_by_running_report() -> None:
    """A run's connection may be seen after its end, because they arrive together on two connections."""
    async with running_writer() as (reports, workers):
        for worker in workers:
            worker.may_reply.clear()
        ended = reports.put(report(RunState.DONE), now_ns())
        assert reports.put(report(RunState.RUNNING), now_ns()) is ended
        for worker in workers:
            worker.may_reply.set()
        await ended.wait()
        assert [worker.states for worker in workers] == [[RunState.DONE]] * 3


async def end_run_during_running_report(reports: RedisRunReportWriter, workers: list[FakeJobWorker]) -> None:
    """End a run while its "running" report is in flight, and wait until the end is written."""
    for worker in workers:
        worker.may_reply.clear()
    reports.put(report(RunState.RUNNING), now_ns())
    await eventually(lambda: all(worker.request_count for worker in workers))
    ended = reports.put(report(RunState.DONE), now_ns())
    for worker in workers:
        worker.may_reply.set()
    await ended.wait()


async def test_end_report_completes_only_when_majority_has_the_end_state() -> None:
    """It is not enough that a majority has the run's earlier state."""
    async with running_writer() as (reports, workers):
        await end_run_during_running_report(reports, workers)
        assert sum(worker.states[-1] is RunState.DONE for worker in workers) >= 2


async def test_report_is_retried_on_unresponsive_server_after_majority_has_it() -> None:
    """Otherwise, if the others lost their data, only that server would know the run, and as still running."""
    async with running_writer() as (reports, workers):
        workers[2].times_out = True
        await reports.put(report(RunState.DONE), now_ns()).wait()
        await eventually(lambda: workers[2].request_count > 3)
        workers[2].times_out = False
        await eventually(lambda: workers[2].states == [RunState.DONE])
        assert [worker.states for worker in workers] == [[RunState.DONE]] * 3


async def test_report_retries_stop_after_retry_period_once_majority_has_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Readers merge the reports from the other servers."""
    monkeypatch.setattr(module, "RETRY_PERIOD_NS", 20_000_000)
    async with running_writer() as (reports, workers):
        workers[2].times_out = True
        await reports.put(report(RunState.DONE), now_ns()).wait()
        await eventually(lambda: reports.is_idle)
        assert workers[2].request_count < 100


async def test_report_to_unresponsive_server_is_not_retried_immediately() -> None:
    """A newer report that arrived during the request is sent, and then the writer waits."""
    async with running_writer(heartbeat_ns=HOUR_NS) as (reports, workers):
        workers[2].times_out = True
        await end_run_during_running_report(reports, workers)
        for _ in range(1000):
            await asyncio.sleep(0)
        assert workers[2].request_count == 2


@pytest.mark.parametrize("hangs", [False, True])
async def test_new_report_is_sent_immediately_despite_unresponsive_server(*, hangs: bool) -> None:
    """A run's end waits for no heartbeat or reply, although that server still lacks the previous report."""
    async with running_writer(heartbeat_ns=HOUR_NS) as (reports, workers):
        workers[2].times_out = True
        if hangs:
            workers[2].may_reply.clear()
        await reports.put(report(RunState.RUNNING), now_ns()).wait()
        for _ in range(1000):
            await asyncio.sleep(0)
        await reports.put(report(RunState.DONE), now_ns()).wait()
        assert [worker.states[-1] for worker in workers[:2]] == [RunState.DONE] * 2
