"""Which runs of `is-leader` lines a drain waits for."""

import asyncio

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS
from leader.errors import Refused
from leader.model.runs import RunRecord, RunState
from leader.node.step_down import StepDownRequest
from tests.unit.agent.offline_agent import offline_agent
from tests.unit.node.credentials import OPERATOR


@pytest.fixture
async def agent(tmp_path, monkeypatch):
    """Provide an agent that has no server to read its runs from."""
    with offline_agent(tmp_path) as agent:
        monkeypatch.setattr(agent.jobs.runs, "refresh", lambda **_: asyncio.sleep(0))
        yield agent


def pending_drain(agent, nonce: str = "leader.line-1", age_hours: int = 0, within_job: str = ""):
    """Start a run of the job `backup`, and return a drain that times out at once."""
    tick_ms = clock.wall_ms() - age_hours * HOUR_MS
    agent.jobs.runs.connect(RunRecord("backup", nonce, RunState.RUNNING, "a", "default", 1, tick_ms))
    request = StepDownRequest(
        "default", None, drains=True, is_forced=False, timeout_ms=0, within_job=within_job
    )
    return agent.controller._pending([request])


@pytest.mark.parametrize(("nonce", "age_hours"), [("leader.line-1", 0), ("leader.line-1", 23), ("once", 25)])
async def test_drain_waits_for_a_running_job(agent, nonce, age_hours):
    """Only the run of an `is-leader` line is ever taken for a daemon."""
    with pytest.raises(Refused, match="still waiting for job backup"):
        await pending_drain(agent, nonce, age_hours).drain(OPERATOR, lambda: "handed over")


@pytest.mark.parametrize("options", [{"age_hours": 25}, {"within_job": "backup"}], ids=["daemon", "sender"])
async def test_drain_waits_neither_for_a_daemon_nor_for_the_line_that_requests_it(agent, options):
    """That also holds after the pause."""
    pending = pending_drain(agent, **options)
    assert await pending.drain(OPERATOR, lambda: "handed over") == "handed over"
    await pending.wait_until_idle(restarts_timeout=False)


async def test_personal_line_delays_no_hand_over_but_is_awaited_after_the_pause(agent):
    """A reboot would kill its job."""
    agent.jobs.personal_jobs = frozenset({("backup", "default")})
    pending = pending_drain(agent)
    assert await pending.drain(OPERATOR, lambda: "handed over") == "handed over"
    with pytest.raises(Refused, match="still waiting for job backup"):
        await pending.wait_until_idle(restarts_timeout=False)
