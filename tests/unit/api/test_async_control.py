"""The control and status requests of `AsyncClient` behave like those of `Client`."""

import asyncio
from pathlib import Path

import pytest

from leader.api.async_client import AsyncClient
from leader.api.client import Client
from leader.base.snapshot import LeadershipHistoryView, LeadershipPeriodView
from leader.errors import AgentUnreachable, Refused, UnknownElection, UsageError
from leader.node.step_down import StepDownRequest
from tests.unit.api.fake_components import FakeControl
from tests.unit.api.fakes import FakeSource, serving, thread


async def test_async_client_sends_control_requests_and_returns_results(tmp_path: Path) -> None:
    """Each request reaches the agent with its arguments."""
    async with serving(tmp_path / "s") as source:
        client = AsyncClient(tmp_path / "s")
        done = await client.step_down("reports", to="web-9", drain=True, force=True, timeout=7)
        assert (done["successor"], done["term"]) == ("web-9", 4610)
        assert source.operator.orders == [
            StepDownRequest("reports", to="web-9", drains=True, is_forced=True, timeout_ms=7000)
        ]
        assert (await client.pause("upgrade", 60_000))["reason"] == "upgrade"
        assert await client.resume()
        assert not await client.resume()
        await client.forget("web-9")
        assert source.operator.orders[1:] == [("upgrade", 60_000), "resume", "resume", "web-9"]


async def test_async_control_errors_raise_distinct_exceptions(tmp_path: Path) -> None:
    """Each carries the agent's own message."""
    source = FakeSource(operator=FakeControl(refusal="web-1 does not lead"))
    async with serving(tmp_path / "s", source):
        client = AsyncClient(tmp_path / "s")
        with pytest.raises(Refused, match=r"^web-1 does not lead$"):
            await client.step_down()
        with pytest.raises(UnknownElection, match="nope"):
            await client.step_down("nope")
        with pytest.raises(UsageError, match="for_ms must be more than 0"):
            await client.pause(for_ms=0)
    with pytest.raises(AgentUnreachable):
        await client.resume()


def test_async_and_sync_clients_return_same_status_and_long_history(tmp_path: Path) -> None:
    """A history of a thousand leaderships is larger than any response about one election."""
    one = LeadershipPeriodView(
        "default", 7, "web-1", "2026-01-31T12:00:00Z", "", 1, "frozen", "x" * 100, None
    )
    source = FakeSource(past=LeadershipHistoryView((one,) * 1000, ()))
    with thread(tmp_path / "s", source):
        here, there = Client(tmp_path / "s"), AsyncClient(tmp_path / "s")
        assert asyncio.run(there.history()) == here.history()
        assert asyncio.run(there.status()) == here.status()
