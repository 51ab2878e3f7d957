"""When job runs are reread from real Redis servers, and which of them."""

import asyncio
from dataclasses import replace

import pytest

from leader.base.clock import MINUTE_NS, SECOND_NS
from leader.claims.redis_calls import call_jobs
from leader.claims.run_cache import RunCache
from leader.claims.run_refresh import JOBS_PER_REQUEST, ChangedRunFetcher, RunCacheRefreshSchedule
from leader.claims.run_reports import RedisJobRequestWorker
from leader.claims.runs import JobRunsRedisRequest, ReportRunOutcome
from leader.election.rules.calls import LeaseRecordVersion
from leader.election.rules.quorum import JointQuorum
from leader.model.runs import RunRecord, RunState
from leader.redis_client.client import RedisServerClient
from tests.support.agents import quorum_of

SERVERS = ("a", "b", "c")
JOBS = {f"job-{number}" for number in range(2 * JOBS_PER_REQUEST + 1)}
RUN = RunRecord("job-0", "first", RunState.DONE, "web", "default", 7, 0)
DATA_LOSS = frozenset({("c", LeaseRecordVersion(1, "n"))})


@pytest.mark.parametrize(
    ("outages", "recreated", "expected"),
    [
        ({}, (), [0, 60, 120]),
        ({60: ("a", "b")}, (), [0, 60, 120]),
        ({0: ("a",)}, (), [0, 10, 70, 130]),
        ({}, (20, 30), [0, 20, 80, 140]),
        ({20: ("a", "b")}, (20, 30), [0, 20, 30, 90]),
    ],
)
def test_run_cache_refresh_times_follow_outages_and_data_loss(outages, recreated, expected):
    """`outages` has the remaining servers by second, and `recreated` the seconds that show a data loss."""
    schedule, refreshes = RunCacheRefreshSchedule(JointQuorum((SERVERS,))), []
    for second in range(0, 150, 10):
        now, lost = second * SECOND_NS, DATA_LOSS if second in recreated else frozenset()
        if schedule.is_due(now, lost):
            refreshes.append(second)
            schedule.on_refreshed(now, outages.get(second, SERVERS), lost)
    assert refreshes == expected


class FetcherHarness:
    """A fetcher and its servers. Jobs in `lost` need repair; servers in `hangs` stop after one batch."""

    def __init__(self, servers):
        options = {"cluster": "shop", "node": "web"}
        urls = zip(SERVERS, servers.urls, strict=True)
        self.clients = {name: RedisServerClient(name, url, **options) for name, url in urls}
        self.workers = {name: RedisJobRequestWorker(each, MINUTE_NS) for name, each in self.clients.items()}
        self.servers, self.cache, self.lost, self.hangs = servers, RunCache(), set(), []
        self._fetcher = ChangedRunFetcher(self.workers, self.cache, self._merge)

    def _merge(self, job, stored):
        self._fetched.add(job)
        while self.hangs:
            self.servers.hang(self.hangs.pop())
        for server, runs in stored.items():
            self.cache.on_reply(server, runs, 0)
        return job not in self.lost

    async def store(self, server, run):
        """Write a run to one server, unnoticed by the cache."""
        request = JobRunsRedisRequest(run.job, ReportRunOutcome(run))
        await call_jobs(self.clients[server], [request], timeout_ns=MINUTE_NS)

    async def refresh(self):
        """Return the jobs that were fetched."""
        self._fetched = set()
        self.replied = set(await self._fetcher.fetch_changed())
        return self._fetched


@pytest.fixture
async def reader():
    """A reader that is in sync with its servers."""
    with quorum_of(len(SERVERS)) as servers:
        reader = FetcherHarness(servers)
        tasks = [asyncio.create_task(worker.run()) for worker in reader.workers.values()]
        for job in JOBS:
            reader.cache.on_published(replace(RUN, job=job), 0)
            for server in SERVERS:
                await reader.store(server, replace(RUN, job=job))
        assert await reader.refresh() == JOBS
        yield reader
        for task in tasks:
            task.cancel()
        for client in reader.clients.values():
            await client.close()


async def test_only_changed_jobs_are_fetched(reader):
    """A change on one server is enough, and so is one in the cache, which all servers may have lost."""
    assert await reader.refresh() == set()
    await reader.store("b", replace(RUN, nonce="second"))
    await reader.store("c", replace(RUN, job="new"))
    reader.cache.add_own(replace(RUN, job="job-1", nonce="lost"), 0)
    assert await reader.refresh() == {"job-0", "job-1", "new"}
    assert reader.cache.find(replace(RUN, nonce="second"))


async def test_lost_job_is_fetched_until_repaired(reader):
    """No server lists it any more."""
    for index in range(len(SERVERS)):
        reader.servers.flush(index)
    reader.lost = {"job-3"}
    assert await reader.refresh() == JOBS
    reader.lost = set()
    assert await reader.refresh() == {"job-3"}
    assert await reader.refresh() == set()


async def test_dead_server_causes_no_repeated_fetches(reader):
    """When it returns empty, all jobs are checked again."""
    reader.servers.kill(2)
    await reader.refresh()
    assert (await reader.refresh(), reader.replied) == (set(), {"a", "b"})
    reader.servers.restart(2, keep_data=False)
    assert await reader.refresh() == JOBS


async def test_jobs_that_a_hung_server_did_not_return_are_fetched_again(reader):
    """The other servers are still read to the end."""
    reader.servers.flush(0)
    reader.hangs = [2]
    assert (await reader.refresh(), reader.replied) == (JOBS, {"a", "b"})
    reader.servers.resume(2)
    assert len(await reader.refresh()) == len(JOBS) - JOBS_PER_REQUEST
