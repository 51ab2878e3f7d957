"""Reading all runs from a real Redis server."""

from leader.base.durations import MINUTE_NS
from leader.jobs.claims import redis_calls
from leader.jobs.claims.redis_calls import JOBS_PER_REQUEST, call_jobs, read_all_runs
from leader.jobs.claims.runs import JobRunsRedisRequest, ReportRunOutcome
from leader.model.runs import RunRecord, RunState
from leader.redis_client.client import RedisServerClient
from tests.support.agents import quorum_of


async def test_runs_of_every_job_are_read_once(monkeypatch) -> None:
    """The jobs fill two requests and part of a third."""
    monkeypatch.setattr(redis_calls, "REQUEST_TIMEOUT_NS", MINUTE_NS)
    jobs = sorted(f"job-{number}" for number in range(2 * JOBS_PER_REQUEST + 1))
    runs = [RunRecord(job, "first", RunState.DONE, "a", "default", 7, 0) for job in jobs]
    with quorum_of(1) as servers:
        client = RedisServerClient("1", servers.urls[0], cluster="shop", node="a", lease_ns=MINUTE_NS)
        reports = [JobRunsRedisRequest(run.job, ReportRunOutcome(run)) for run in runs]
        await call_jobs(client, reports, timeout_ns=MINUTE_NS)
        found = [run.job async for stored in read_all_runs(client) for run in stored]
        await client.close()
    assert sorted(found) == jobs
