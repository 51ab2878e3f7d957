"""Jobs have connection slots of their own, which unprivileged users cannot take."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest

from leader.api.async_transport import hold_stream
from leader.api.claims import JobInvocation
from leader.api.run_reporting import JobRunReportBuilder
from leader.fastpath import build_request
from leader.http_server.limits import HttpServerLimits
from tests.support.polling import WAIT_TIMEOUT_S, eventually
from tests.unit.api.fake_components import FakePermissions
from tests.unit.api.fakes import FakeSource, serving
from tests.unit.api.talking import connected, json_request, request

LIMITS = HttpServerLimits(connections=12, streams=8, waiting=8, job_streams=20, job_waiting=20)
"""An unprivileged user gets one ordinary stream."""
EVENTS, GUARD = request("/v1/events"), request("/v1/elections/default/guard")
RUN = build_request("POST", "/v1/jobs/report/run", json.dumps({"nonce": "n"}).encode())


@pytest.fixture
def job_user(monkeypatch: pytest.MonkeyPatch) -> FakeSource:
    """Return a fake agent whose clients may run jobs, but may not control it."""
    monkeypatch.setattr(FakePermissions, "claim_denial_reason", lambda _self, _peer: "")
    return FakeSource(forbidden="user www-data may not do this")


@asynccontextmanager
async def streams(path: Path, data: bytes, count: int) -> AsyncIterator[int]:
    """Request streams and keep their connections open; yield how many were granted."""
    async with asyncio.timeout(WAIT_TIMEOUT_S), AsyncExitStack() as stack:
        granted = 0
        for _ in range(count):
            reader, writer = await stack.enter_async_context(connected(path))
            writer.write(data)
            granted += (await reader.readline()).startswith(b"HTTP/1.1 200")
        yield granted


@pytest.mark.parametrize("data", [RUN, GUARD], ids=["run", "guard"])
async def test_job_user_can_use_all_job_slots_without_blocking_others(
    path: Path, job_user: FakeSource, data: bytes
) -> None:
    """There are more of them than ordinary connections. The user's other streams keep their quota."""
    async with serving(path, job_user, LIMITS), streams(path, data, LIMITS.job_streams) as jobs:
        assert jobs == LIMITS.job_streams
        async with streams(path, EVENTS, 2) as events:
            assert events == 1
        assert (await json_request(path, "/leader", method="GET"))[0] == 200


async def test_unprivileged_user_cannot_take_job_slots(path: Path) -> None:
    """Anyone may open a guard, but within the quota."""
    source = FakeSource(forbidden="user nobody may not do this")
    async with (
        serving(path, source, LIMITS),
        streams(path, GUARD, 3) as guards,
        streams(path, RUN, 1) as runs,
    ):
        assert (guards, runs) == (1, 0)
        source.forbidden = ""
        async with streams(path, RUN, LIMITS.job_streams) as jobs:
            assert jobs == LIMITS.job_streams


async def test_guard_uses_an_ordinary_slot_when_job_slots_are_full(path: Path) -> None:
    """So the jobs of other users cannot keep root's `leader run` from starting."""
    async with (
        serving(path, limits=LIMITS),
        streams(path, RUN, LIMITS.job_streams),
        streams(path, GUARD, 2) as guards,
    ):
        assert guards == 2


async def test_run_without_a_free_slot_is_noted_and_disconnected(path: Path, job_user: FakeSource) -> None:
    """The client retries only after a disconnect. It gets a slot once one is free."""
    data = JobRunReportBuilder(JobInvocation(str(path), "late", "default"), 1).build_run_request()
    async with serving(path, job_user, LIMITS):
        async with streams(path, RUN, LIMITS.job_streams):
            await hold_stream(str(path), data)
            assert [(run.job, limit) for run, limit in job_user.polls] == [("late", LIMITS.job_streams)]
        await eventually(lambda: not job_user.connected)
        async with streams(path, data, 1) as granted:
            assert granted == 1


async def test_result_is_recorded_without_a_free_slot(path: Path, job_user: FakeSource) -> None:
    """Only its confirmation is missing."""
    async with serving(path, job_user, HttpServerLimits(job_waiting=0)):
        status, _ = await json_request(path, "/v1/jobs/report/end", {"nonce": "n", "state": "done"})
    assert (status, [run.state for run in job_user.ended]) == (202, ["done"])
