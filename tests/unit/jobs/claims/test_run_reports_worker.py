"""The batching of job requests to one Redis server, and their failures."""

import asyncio

import pytest

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.jobs.claims.run_cache import CachedRun
from leader.jobs.claims.run_reports import RedisJobRequestWorker
from leader.jobs.claims.runs import JobRunsRedisRequest, ReadRuns, ReportRunOutcome
from tests.unit.jobs.claims.claim_node import REQUEST_TIMEOUT_NS, FakeRedisServer, run_of

READ = JobRunsRedisRequest("report", ReadRuns())


@pytest.fixture
def server(fake_scripts):  # noqa: ARG001 - the worker needs it
    """Return an empty server."""
    return FakeRedisServer("1")


@pytest.fixture
async def worker(server):
    """Return the server's running worker."""
    worker = RedisJobRequestWorker(server, REQUEST_TIMEOUT_NS)
    task = asyncio.create_task(worker.run())
    yield worker
    task.cancel()


@pytest.mark.parametrize(
    ("delay_s", "refuses", "sizes", "is_answered"),
    [
        pytest.param(0, False, [10, 20, 40], True, id="fast"),
        pytest.param(1, False, [10, 20, 40], True, id="replies just in time"),
        pytest.param(0, True, [10, 20, 40], False, id="refuses"),
        pytest.param(5, False, [10], False, id="hangs"),
    ],
)
async def test_batches_grow_unless_the_server_hangs(server, worker, delay_s, refuses, sizes, is_answered):
    """One timeout fails the whole queue."""
    server.delay_s, server.refuses = delay_s, refuses
    replies = await asyncio.gather(*(worker.request(READ) for _ in range(70)))
    assert [len(batch) for batch in server.batches] == sizes
    assert {reply is not None for reply in replies} == {is_answered}


async def test_cancelled_request_does_not_affect_the_others_in_its_batch(server, worker):
    """Its reply is dropped."""
    server.delay_s = 0.5
    cancelled, other = (asyncio.create_task(worker.request(READ)) for _ in range(2))
    await asyncio.sleep(0.1)
    cancelled.cancel()
    assert (await other).process == "1"


async def test_only_reads_are_sent_while_the_servers_clock_is_unknown(server, worker):
    """A write that a hung server executes late would get a wrong time."""
    server.is_clock_known = False
    write = JobRunsRedisRequest("report", ReportRunOutcome(run_of("a")))
    assert (await worker.request(write), server.batches) == (None, [])
    failed, read = await asyncio.gather(worker.request(write), worker.request(READ))
    assert (failed, read.result.runs, server.batches) == (None, (), [[READ]])


async def test_page_of_lost_runs_is_written_with_their_current_ages(server, worker):
    """A page returns the runs by job, or None if the server refuses."""
    since = clock.now_ns() - 7 * SECOND_NS
    await worker.write_page([CachedRun(run_of("a"), since, since)])
    assert await worker.read_page(["other", "report"]) == {"other": (), "report": (run_of("a", age_ms=7000),)}
    server.refuses = True
    assert (await worker.read_page(["report"]), await worker.read_digests()) == (None, None)
