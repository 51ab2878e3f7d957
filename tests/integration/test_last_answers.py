"""Shutdown and reload of an in-process agent: the work that it finishes before it exits."""

import asyncio
from pathlib import Path

import pytest

from leader.agent.agent import Agent
from leader.agent.feature_wiring import make_agent
from leader.agent.runtime_files import AgentDirectories
from leader.base import clock
from leader.config.load import from_document
from leader.election.rules.events import StepDownRequested
from leader.election.shutdown import ShutdownPlan
from leader.http_server.peers import PeerCredentials
from leader.node.step_down import StepDownRequest
from leader.redis_client.factory import make_instances
from tests.integration.long_leases import seed_released_lease_async
from tests.support.polling import eventually
from tests.support.redis_servers import RedisServers

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("last-answers")]

RELOAD_PLAN = ShutdownPlan("it takes its own place", frozenset({"default"}), is_reload=True)


def build_agent(quorum: RedisServers, directory: Path, lease: str) -> Agent:
    """Build an agent without starting it. Its cluster is named after the directory."""
    document = {"cluster": directory.name, "quorum": {"instances": list(quorum.urls), "lease": lease}}
    config = from_document(document, "leader.toml", node="a")
    return make_agent(
        config, AgentDirectories(directory, directory), directory / "socket", make_instances(config)
    )


async def test_handover_started_while_draining_clients_completes(
    quorum: RedisServers, tmp_path: Path
) -> None:
    """A client's last request may be a step-down. All servers confirm the release before the exit."""
    await seed_released_lease_async(quorum, tmp_path.name)
    agent = build_agent(quorum, tmp_path, "10s")
    elector = agent.driver.electors["default"]

    async def drain_clients() -> None:
        agent.driver.feed("default", StepDownRequested("somebody asked for it"))

    running = asyncio.create_task(agent.run(drain_clients))
    await eventually(lambda: elector.leads(clock.now_ns()))
    agent.shutdown_signal.trigger(RELOAD_PLAN)
    await running
    assert not any(tracker.awaits_release() for tracker in elector.election_state.trackers.values())


async def test_agent_sends_heartbeats_but_no_claims_while_draining_clients(
    quorum: RedisServers, tmp_path: Path
) -> None:
    """Draining may outlast a lease, and the next process would not know of a new claim."""
    agent, allowed = build_agent(quorum, tmp_path, "5s"), []

    async def drain_clients() -> None:
        answered = {worker: worker.replied_at or 0 for worker in agent.workers.values()}
        await eventually(lambda: all((worker.replied_at or 0) > at for worker, at in answered.items()))
        allowed.append(agent.driver.electors["default"].allowed)

    asyncio.get_running_loop().call_soon(agent.shutdown_signal.trigger, RELOAD_PLAN)
    await agent.run(drain_clients)
    assert allowed == [False]


async def make_reloaded_leader(quorum: RedisServers, directory: Path) -> Agent:
    """Build an agent that has not yet resumed the lease of its previous process."""
    await seed_released_lease_async(quorum, directory.name)
    before = build_agent(quorum, directory, "10s")
    running = asyncio.create_task(before.run())
    await eventually(lambda: before.driver.electors["default"].leads(clock.now_ns()))
    before.shutdown_signal.trigger(RELOAD_PLAN)
    await running
    return build_agent(quorum, directory, "10s")


async def test_agent_stopped_before_resuming_releases_the_lease(quorum: RedisServers, tmp_path: Path) -> None:
    """After a stop right after a reload, the previous process's lease must not be left to expire."""
    agent, events = await make_reloaded_leader(quorum, tmp_path), []
    agent.event_bus.subscribe(lambda change: events.append(change["event"]))
    asyncio.get_running_loop().call_soon(agent.shutdown_signal.trigger, ShutdownPlan("it is stopped"))
    await agent.run(is_reloaded=True)
    assert "lost" in events


async def test_step_down_requested_before_resuming_is_executed(quorum: RedisServers, tmp_path: Path) -> None:
    """A request made during a reload reaches the new process first, before it knows any other node."""
    agent = await make_reloaded_leader(quorum, tmp_path)
    running = asyncio.create_task(agent.run(is_reloaded=True))
    request = StepDownRequest("default", to=None, drains=False, is_forced=True, timeout_ms=0)
    done = await agent.controller.step_down(request, PeerCredentials(pid=1, uid=0, gid=0, groups=frozenset()))
    assert done.node == "a"
    assert agent.registry.nodes().keys() == {"a"}
    agent.shutdown_signal.trigger(ShutdownPlan("the test is over"))
    await running
