"""When job runs are reread from real Redis servers, and which of them."""

import asyncio
from dataclasses import replace

import pytest

from leader.base import clock
from leader.base.clock import now_ns, wall_ms
from leader.base.durations import MINUTE_NS, SECOND_NS
from leader.election.rules.calls import LeaseRecordVersion
from leader.jobs.claims.redis_calls import JOBS_PER_REQUEST, call_jobs
from leader.jobs.claims.run_cache import RunCache
from leader.jobs.claims.run_refresh import ChangedRunFetcher, RunCacheRefreshSchedule
from leader.jobs.claims.run_reports import RedisJobRequestWorker
from leader.jobs.claims.runs import JobRunsRedisRequest, ReportRunOutcome
from leader.model.runs import RunRecord, RunState
from leader.redis_client.client import RedisServerClient
from tests.support.agents import quorum_of

SERVERS = ("a", "b", "c")
JOBS = {f"job-{number}" for number in range(2 * JOBS_PER_REQUEST + 1)}
RUN = RunRecord("job-0", "first", RunState.DONE, "web", "default", 7, 0)
DATA_LOSS = frozenset({("c", LeaseRecordVersion(1, "n"))})


@pytest.mark.parametrize(
    ("replies", "down", "recreated", "expected"),
    [
        pytest.param({}, (), (), [0, 60, 120], id="healthy"),
        pytest.param({}, (), (20, 30), [0, 20, 80, 140], id="data loss"),
        pytest.param({20: "ab"}, (), (20,), [0, 20, 30, 90], id="retry after the flag is gone"),
        pytest.param({0: "ab", 60: "ab"}, range(90), (), [0, 60, 90], id="no retry while a server is down"),
        pytest.param(dict.fromkeys(range(90), "a"), (), (), [0, 10, 20, 40, 60, 80, 100], id="max backoff"),
        pytest.param(
            dict.fromkeys((0, 10, 20, 100), "a"), (), (), [0, 10, 20, 40, 100, 110], id="success resets it"
        ),
        pytest.param(dict.fromkeys(range(30), "a"), (), (30,), [0, 10, 20, 30, 90], id="data loss ends it"),
    ],
)
def test_run_cache_refresh_times_follow_outages_and_data_loss(replies, down, recreated, expected):
    """`replies` has the servers that reply, by second. `down` and `recreated` are seconds of server c."""
    schedule, refreshes = RunCacheRefreshSchedule(SERVERS, heartbeat_ns=10 * SECOND_NS), []
    for second in range(0, 150, 10):
        now, lost = second * SECOND_NS, DATA_LOSS if second in recreated else frozenset()
        if schedule.is_due(now, lost, "ab" if second in down else SERVERS):
            refreshes.append(second)
            schedule.on_started(now, lost)
            schedule.on_finished(now, replies.get(second, SERVERS))
    assert refreshes == expected


class FetcherHarness:
    """The fetcher of a node that has run no job, and its servers. Those in `hangs` stop after one page."""

    def __init__(self, servers):
        options = {"cluster": "shop", "node": "own", "lease_ns": MINUTE_NS}
        urls = zip(SERVERS, servers.urls, strict=True)
        self.clients = {name: RedisServerClient(name, url, **options) for name, url in urls}
        self.workers = {name: RedisJobRequestWorker(each, MINUTE_NS) for name, each in self.clients.items()}
        self.servers, self.cache, self.hangs = servers, RunCache(), []
        self.fetcher = ChangedRunFetcher("own", self.workers, self.cache, self._merge, MINUTE_NS)

    def _merge(self, job, stored, unchanged):
        self._fetched.add(job)
        self.read.update(stored)
        self.unchanged.update(unchanged)
        while self.hangs:
            self.servers.hang(self.hangs.pop())
        for server, runs in stored.items():
            self.cache.on_reply(server, runs, 0)

    async def store(self, server, run):
        """Write a run to one server, unnoticed by the cache."""
        request = JobRunsRedisRequest(run.job, ReportRunOutcome(run))
        await call_jobs(self.clients[server], [request], timeout_ns=MINUTE_NS)

    async def refresh(self, *, is_time_limited=False):
        """Return the jobs that were fetched."""
        self._fetched, self.read, self.unchanged = set(), set(), set()
        self.replied = set(await self.fetcher.fetch_changed(is_time_limited=is_time_limited))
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


async def test_lost_run_of_this_node_is_written_again_once_the_server_clock_is_known(reader):
    """No server lists the job any more. Without the clock, a delayed write would get a wrong time."""
    reader.cache.add_own(replace(RUN, job="lost", node="own"), now_ns() - MINUTE_NS)
    assert (await reader.refresh(), reader.replied) == ({"lost"}, set())
    for client in reader.clients.values():
        client.wall_ms = wall_ms
    assert (await reader.refresh(), reader.replied) == ({"lost"}, set(SERVERS))
    for worker in reader.workers.values():
        (stored,) = (await worker.read_page(["lost"]))["lost"]
        assert (stored.nonce, stored.age_ms >= 59_000) == (RUN.nonce, True)
    assert await reader.refresh() == {"lost"}
    assert await reader.refresh() == set()


async def test_restart_of_one_server_causes_no_reads_from_the_others(reader):
    """When it returns empty, all jobs are checked there."""
    reader.servers.kill(2)
    assert (await reader.refresh(), reader.replied) == (set(), {"a", "b"})
    reader.servers.restart(2, keep_data=False)
    assert (await reader.refresh(), reader.read, reader.unchanged) == (JOBS, {"c"}, {"a", "b"})


@pytest.mark.parametrize(("node", "method"), [("web", "read_page"), ("own", "write_page")])
async def test_pages_start_small_and_use_the_connection_for_bulk_data(reader, node, method):
    """On the other connection, they would delay the heartbeats."""
    for job in JOBS:
        reader.cache.add_own(replace(RUN, job=job, nonce="second", node=node), now_ns())
    for client in reader.clients.values():
        client.wall_ms, client.exchange = wall_ms, None
    sizes, send = [], getattr(reader.workers["a"], method)
    setattr(reader.workers["a"], method, lambda page: sizes.append(len(page)) or send(page))
    assert (await reader.refresh(), reader.replied) == (JOBS, set(SERVERS))
    assert sizes == [1, 2, 4, 8, 6]


async def test_repair_of_one_job_is_split_into_pages(reader):
    """The server answers each report with all runs of the job."""
    for number in range(7):
        reader.cache.add_own(replace(RUN, nonce=f"run-{number}", node="own"), now_ns())
    reader.clients["a"].wall_ms = wall_ms
    sizes, write = [], reader.workers["a"].write_page
    reader.workers["a"].write_page = lambda page: sizes.append(len(page)) or write(page)
    await reader.refresh()
    assert sizes == [1, 2, 4]


async def test_read_of_one_job_does_not_need_the_connection_for_bulk_data(reader):
    """A late start depends on it (R11)."""
    for client in reader.clients.values():
        client.exchange_bulk = None
    assert set(await reader.fetcher.fetch_job("job-0")) == set(SERVERS)


@pytest.mark.parametrize(("is_time_limited", "count"), [(True, 3), (False, len(JOBS))])
async def test_only_time_limited_refresh_gives_up_on_a_slow_server(
    reader, monkeypatch, is_time_limited, count
):
    """Each page seems to take two thirds of the timeout. The pages have one job, and then two."""
    delays, read = [], reader.workers["a"].read_page

    async def read_slowly(jobs):
        await asyncio.sleep(0)
        delays.append(2 * SECOND_NS)
        return await read(jobs)

    monkeypatch.setattr(clock, "now_ns", lambda: now_ns() + sum(delays))
    reader.workers["a"].read_page = read_slowly
    reader.servers.flush(0)
    await reader.refresh(is_time_limited=is_time_limited)
    assert ("a" in reader.replied) is not is_time_limited
    assert len(await reader.refresh()) == len(JOBS) - count


async def test_pages_do_not_grow_on_a_link_that_is_congested_from_the_start(reader, monkeypatch):
    """Each page seems to take a quarter of the heartbeats' timeout, while earlier requests were fast."""
    sizes, read = [], reader.workers["a"].read_page
    monkeypatch.setattr(clock, "now_ns", lambda: now_ns() + len(sizes) * MINUTE_NS // 4)
    reader.workers["a"].read_page = lambda page: sizes.append(len(page)) or read(page)
    reader.servers.flush(0)
    await reader.refresh()
    assert sizes == [1] * len(JOBS)


async def test_jobs_that_a_hung_server_did_not_return_are_fetched_again(reader):
    """The other servers are still read to the end."""
    reader.servers.flush(0)
    reader.servers.flush(2)
    reader.hangs = [2]
    assert (await reader.refresh(), reader.replied) == (JOBS, {"a", "b"})
    reader.servers.resume(2)
    assert len(await reader.refresh()) == len(JOBS) - 1
    assert reader.read == {"c"}
