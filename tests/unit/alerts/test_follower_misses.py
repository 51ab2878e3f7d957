"""A follower's miss is deferred while its inventory is down, on an agent that contacts no Redis server."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from leader.agent import supervisor
from leader.agent.agent import Agent
from leader.agent.feature_wiring import make_agent
from leader.agent.runtime_files import AgentDirectories
from leader.alerts import follower_misses
from leader.base import clock
from leader.claims.gap import DEFAULT_GAP_MS
from leader.claims.tick_claim import JobClaimRequest
from leader.config.load import from_document
from leader.redis_client.factory import make_instances
from tests.support.inventories import CrontabTree
from tests.support.polling import eventually

JOBS = "never-due", "timer"


@pytest.fixture
async def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Agent]:
    """Return an agent whose inventory has failed, and which has deferred a miss of each job."""
    socket, tree = tmp_path / "socket", CrontabTree(tmp_path)
    tree.write(f"0 0 1 1 * root leader once never-due --socket {socket} -- true\n")
    monkeypatch.setenv("LEADER_CRON_ROOT", str(tmp_path))
    monkeypatch.setattr(follower_misses, "RETRY_INTERVAL_S", 0.01)
    monkeypatch.setattr(supervisor, "MIN_PROBATION_S", 0.05)
    monkeypatch.setattr(supervisor, "MIN_RESTART_DELAY_S", 0.01)
    quorum = {"instances": [f"unix://{tmp_path}/redis.sock"], "lease": "1s"}
    config = from_document({"cluster": "prod", "quorum": quorum}, "leader.toml", node="a")
    agent = make_agent(config, AgentDirectories(tmp_path, tmp_path), socket, make_instances(config))
    agent.features.inventory.scope.fail(RuntimeError("planted fault"))
    noon_ms = clock.wall_ms() // 86_400_000 * 86_400_000 - 43_200_000
    for job in JOBS:
        assert agent.jobs.is_false_miss(JobClaimRequest(job, job, "a", "default", noon_ms, DEFAULT_GAP_MS, 0))
    yield agent
    agent.features.close()
    agent.driver.close()


def missed_jobs(agent: Agent) -> list[str]:
    """Return the jobs that have a missed run in the agent's history."""
    history = agent.job_service.history
    return [job for job in JOBS if any(run.state == "missed" for run in history.get((job, "default")).runs)]


async def test_only_real_miss_is_recorded_after_inventory_recovers(agent: Agent) -> None:
    """The real scanner shows that one job was not due. The other job is in no crontab."""
    assert missed_jobs(agent) == []
    async with asyncio.TaskGroup() as group:
        feature = group.create_task(agent.features.inventory.run())
        await eventually(lambda: missed_jobs(agent))
        feature.cancel()
    assert missed_jobs(agent) == ["timer"]


async def test_misses_are_recorded_if_inventory_stays_down(
    agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No other node could report the timer's run."""
    now_ns = clock.now_ns
    monkeypatch.setattr(clock, "now_ns", lambda: now_ns() + follower_misses.MAX_DEFERRAL_NS)
    await eventually(lambda: missed_jobs(agent) == list(JOBS))


async def test_deferred_misses_are_recorded_when_job_history_feature_stops(agent: Agent) -> None:
    """They exist only in memory."""
    agent.features.job_history.close()
    assert missed_jobs(agent) == list(JOBS)
