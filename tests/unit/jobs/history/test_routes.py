"""The routes that list jobs and act on them."""

import asyncio
from pathlib import Path

import pytest

from leader.api.claims import JobInvocation, exchange, read_head
from leader.base.clock import now_ns
from leader.base.durations import MINUTE_NS
from leader.base.snapshot import JobView, RunView
from leader.http_server.limits import HttpServerLimits
from tests.support.polling import eventually
from tests.unit.api.fakes import FakeSource, serving
from tests.unit.api.talking import json_request


class BlockingJobsSource(FakeSource):
    """Blocks each read of the job list until `unblocked` is set."""

    def __init__(self) -> None:
        super().__init__()
        self.reads = 0
        self.unblocked = asyncio.Event()

    async def refresh_runs(self, _only: str = "") -> None:
        self.reads += 1
        await self.unblocked.wait()


async def test_jobs_route_returns_all_jobs_or_one(path: Path) -> None:
    """An unknown job gets 404."""
    run = RunView("2026-09-21T14:13:20Z", "done", "web-1", 7, 5, 6, 0)
    source = FakeSource(job_views=(JobView("report", "default", 0, 0, (run,)),))
    async with serving(path, source):
        whole = await json_request(path, "/v1/jobs", method="GET")
        one = await json_request(path, "/v1/jobs/report", method="GET")
        other = await json_request(path, "/v1/jobs/mail", method="GET")
    assert whole == (200, {"jobs": [one[1]]})
    assert one[1]["runs"][0]["state"] == "done"
    assert other[0] == 404


async def test_concurrent_job_list_requests_are_coalesced(path: Path) -> None:
    """The agent and the Redis servers must keep renewing leases meanwhile."""
    source = BlockingJobsSource()
    async with serving(path, source):
        first = asyncio.create_task(json_request(path, "/v1/jobs", method="GET"))
        await eventually(lambda: source.reads == 1)
        more = [asyncio.create_task(json_request(path, "/v1/jobs", method="GET")) for _ in range(50)]
        gone = asyncio.create_task(json_request(path, "/v1/jobs", method="GET"))
        await json_request(path, "/leader", method="GET")
        gone.cancel()
        source.unblocked.set()
        assert {status for status, _ in await asyncio.gather(first, *more)} == {200}
    assert source.reads < len(more) // 2


async def test_pipelining_client_that_never_reads_gets_backpressure(path: Path) -> None:
    """Unread responses use memory, so only a few are produced. Other clients are still served."""
    source = ReadCountingJobsSource()
    async with serving(path, source, HttpServerLimits(stream_bytes=4096)):
        _reader, writer = await asyncio.open_unix_connection(path, limit=1024)
        writer.write(b"GET /v1/jobs HTTP/1.1\r\nHost: x\r\n\r\n" * 2000)
        await eventually(lambda: source.reads > 0)
        for _ in range(200):
            assert (await json_request(path, "/leader", method="GET"))[0] == 200
        assert source.reads < 200
        writer.close()


class ReadCountingJobsSource(FakeSource):
    """Has a long job list, and counts how often it is read."""

    def __init__(self) -> None:
        super().__init__()
        self.reads = 0
        self.job_views = tuple(JobView(f"job-{n}", "default", 0, 0, ()) for n in range(100))

    async def refresh_runs(self, _only: str = "") -> None:
        self.reads += 1


@pytest.mark.parametrize(
    ("action", "status"), [("disable", 403), ("enable", 403), ("clear", 403), ("stop", 403), ("logs", 404)]
)
async def test_job_actions_except_logs_need_control_permission(path: Path, action: str, status: int) -> None:
    """A job's own user may read its output, so that request reaches the service, which has no such job."""
    async with serving(path, FakeSource(forbidden="usermod -aG leader you")) as source:
        assert (await json_request(path, f"/v1/jobs/report/{action}"))[0] == status
    assert bool(source.operator.denied) == (status == 403)


@pytest.mark.parametrize("action", ["retry", "survivor"])
async def test_attempt_routes_need_permission_to_run_jobs(path: Path, action: str) -> None:
    """Otherwise any local user could raise an alert about a running job."""
    async with serving(path, FakeSource(forbidden="usermod -aG leader you")) as source:
        assert (await json_request(path, f"/v1/jobs/report/{action}", {"nonce": "first"}))[0] == 403
    assert source.run_control.details(("report", "default")) == ()


async def test_denial_of_retry_marks_stop_request(path: Path) -> None:
    """A guard whose run connection is down would otherwise report a failure, which raises an alert."""
    async with serving(path) as source:
        call = JobInvocation(str(path), "report", "default")
        source.run_control.request_stop(("report", "default"), [call.nonce])
        request = call.request("retry", {"term": source.term})
        head = await asyncio.to_thread(exchange, call.path, request, now_ns() + MINUTE_NS)
    status, headers = read_head(call.path, head)
    assert (status, "leader-stop-requested" in headers) == (409, True)


async def test_retry_is_undecided_while_restarted_agent_resumes_its_leadership(path: Path) -> None:
    """A denial would end the retries of every job at a reload."""
    async with serving(path, FakeSource(resumed=asyncio.Event())) as source:
        body = {"nonce": "first", "term": source.term, "attempt": 2}
        assert (await json_request(path, "/v1/jobs/report/retry", body))[0] == 503
        source.resumed.set()
        assert (await json_request(path, "/v1/jobs/report/retry", body))[0] == 200
    assert [run.attempts for run in source.run_control.details(("report", "default"))] == [2]
