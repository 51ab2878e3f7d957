"""Run reports reach every Redis server, with the latest state written last."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from leader.base import clock
from leader.base.durations import SECOND_NS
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

pytestmark = pytest.mark.usefixtures("virtual_clock")

HEARTBEAT_NS = 10_000_000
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


def report(state: RunState, nonce: str = "mine") -> ReportRunOutcome:
    """Build a report of one run in this state."""
    return ReportRunOutcome(RunRecord("report", nonce, state, "a", "default", 7, 0))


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
        ended = reports.put(report(RunState.DONE), clock.now_ns())
        assert reports.put(report(RunState.RUNNING), clock.now_ns()) is ended
        for worker in workers:
            worker.may_reply.set()
        await ended.wait()
        assert [worker.states for worker in workers] == [[RunState.DONE]] * 3


async def end_run_during_running_report(reports: RedisRunReportWriter, workers: list[FakeJobWorker]) -> None:
    """End a run while its "running" report is in flight, and wait until the end is written."""
    for worker in workers:
        worker.may_reply.clear()
    reports.put(report(RunState.RUNNING), clock.now_ns())
    await eventually(lambda: all(worker.request_count for worker in workers))
    ended = reports.put(report(RunState.DONE), clock.now_ns())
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
        await reports.put(report(RunState.DONE), clock.now_ns()).wait()
        await eventually(lambda: workers[2].request_count > 3)
        workers[2].times_out = False
        await eventually(lambda: workers[2].states == [RunState.DONE])
        assert [worker.states for worker in workers] == [[RunState.DONE]] * 3


@pytest.mark.parametrize(("failing", "requests"), [(1, [1, 1, 8]), (2, [1, 10, 10])])
async def test_report_is_retried_for_a_minute_or_until_a_majority_has_it(failing, requests) -> None:
    """A retry follows every 10 s. The one at 70 s is the first after the retry period."""
    async with running_writer(heartbeat_ns=10 * SECOND_NS) as (reports, workers):
        for worker in workers[-failing:]:
            worker.times_out = True
        written = reports.put(report(RunState.DONE), clock.now_ns())
        await asyncio.sleep(95)
        assert ([worker.request_count for worker in workers], written.is_set()) == (requests, failing == 1)


async def test_later_report_is_not_confirmed_by_the_majority_of_the_earlier_one() -> None:
    """The earlier report is still queued for the third server."""
    async with running_writer() as (reports, workers):
        workers[2].times_out = True
        await reports.put(report(RunState.RUNNING), clock.now_ns()).wait()
        assert not reports.put(report(RunState.DONE), clock.now_ns()).is_set()


async def test_report_of_the_same_rank_replaces_the_queued_one_and_keeps_its_waiters() -> None:
    """Whoever waits for the first report is woken once the second is stored."""
    async with running_writer() as (reports, workers):
        first = reports.put(report(RunState.DONE), clock.now_ns())
        reports.put(report(RunState.FAILED), clock.now_ns())
        await first.wait()
        assert workers[0].states == [RunState.FAILED]


async def test_full_queue_drops_the_report_that_was_updated_least_recently(monkeypatch) -> None:
    """The second run's report is dropped, since the first run has ended after it."""
    monkeypatch.setattr(module, "MAX_PENDING_REPORTS", 2)
    async with running_writer() as (reports, workers):
        queued = {"1": RunState.RUNNING, "2": RunState.STOPPED}, {"1": RunState.DONE, "3": RunState.FAILED}
        for states in queued:
            for nonce, state in states.items():
                reports.put(report(state, nonce), clock.now_ns())
        await asyncio.sleep(1)
        assert workers[0].states == [RunState.DONE, RunState.FAILED]


async def test_report_that_all_servers_have_stored_is_forgotten() -> None:
    """A guard that repeats it, or reports an earlier state, causes a new write."""
    async with running_writer() as (reports, workers):
        for state in (RunState.INTERRUPTED, RunState.RUNNING):
            reports.put(report(state), clock.now_ns())
            await asyncio.sleep(1)
        assert workers[0].states == [RunState.INTERRUPTED, RunState.RUNNING]


async def test_report_to_unresponsive_server_is_not_retried_immediately() -> None:
    """A newer report that arrived during the request is sent, and then the writer waits."""
    async with running_writer(heartbeat_ns=HOUR_NS) as (reports, workers):
        workers[2].times_out = True
        await end_run_during_running_report(reports, workers)
        await asyncio.sleep(1)
        assert workers[2].request_count == 2


@pytest.mark.parametrize("hangs", [False, True])
async def test_new_report_is_sent_immediately_despite_unresponsive_server(*, hangs: bool) -> None:
    """A run's end waits for no heartbeat or reply, although that server still lacks the previous report."""
    async with running_writer(heartbeat_ns=HOUR_NS) as (reports, workers):
        workers[2].times_out = True
        if hangs:
            workers[2].may_reply.clear()
        await reports.put(report(RunState.RUNNING), clock.now_ns()).wait()
        await asyncio.sleep(1)
        await reports.put(report(RunState.DONE), clock.now_ns()).wait()
        assert [worker.states[-1] for worker in workers[:2]] == [RunState.DONE] * 2
