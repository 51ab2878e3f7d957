"""What an agent still does before it goes, or hands over, at a signal; it runs in this process."""

import asyncio
from pathlib import Path

import pytest

from leader.agent.agent import Agent
from leader.agent.runtime_files import AgentDirectories
from leader.base import clock
from leader.config.load import from_document
from leader.demo.local_servers import LocalRedisServers
from leader.election.rules.events import StepDownRequested
from leader.election.shutdown import ShutdownPlan
from leader.node.step_down import StepDownRequest
from leader.redis_client.factory import make_instances
from leader.server.peers import PeerCredentials
from tests.support.polling import eventually

pytestmark = pytest.mark.xdist_group("last-answers")

KEEPS = ShutdownPlan("it takes its own place", frozenset({"default"}), is_reload=True)


def made(quorum: LocalRedisServers, directory: Path, lease: str) -> Agent:
    """An agent that does not run yet; in its cluster nobody leads before the lease is over."""
    document = {"cluster": directory.name, "quorum": {"instances": list(quorum.urls), "lease": lease}}
    config = from_document(document, "leader.toml", node="a")
    return Agent(config, AgentDirectories(directory, directory), directory / "socket", make_instances(config))


async def test_a_hand_over_that_begins_while_clients_are_seen_off_is_brought_to_its_end(
    quorum: LocalRedisServers, tmp_path: Path
) -> None:
    """One of them may ask for it last: every instance has answered to the release when the agent goes."""
    agent = made(quorum, tmp_path, "2s")
    elector = agent.driver.electors["default"]

    async def see_off() -> None:
        agent.driver.feed("default", StepDownRequested("somebody asked for it"))

    running = asyncio.create_task(agent.run(see_off))
    await eventually(lambda: elector.leads(clock.now_ns()))
    agent.shutdown_signal.trigger(KEEPS)
    await running
    assert not any(witness.awaits_release() for witness in elector.election_state.trackers.values())


async def test_while_clients_are_seen_off_the_agent_goes_on_and_claims_nothing(
    quorum: LocalRedisServers, tmp_path: Path
) -> None:
    """They may take longer than a lease; and the next process would know nothing of a claim."""
    agent, allowed = made(quorum, tmp_path, "5s"), []

    async def see_off() -> None:
        answered = {lane: lane.replied_at or 0 for lane in agent.workers.values()}
        await eventually(lambda: all((lane.replied_at or 0) > at for lane, at in answered.items()))
        allowed.append(agent.driver.electors["default"].allowed)

    asyncio.get_running_loop().call_soon(agent.shutdown_signal.trigger, KEEPS)
    await agent.run(see_off)
    assert allowed == [False]


async def led_before(quorum: LocalRedisServers, directory: Path) -> Agent:
    """An agent that has not begun yet to resume what the process before it held."""
    before = made(quorum, directory, "3s")
    running = asyncio.create_task(before.run())
    await eventually(lambda: before.driver.electors["default"].leads(clock.now_ns()))
    before.shutdown_signal.trigger(KEEPS)
    await running
    return made(quorum, directory, "3s")


async def test_an_agent_that_is_stopped_before_it_has_resumed_hands_over(
    quorum: LocalRedisServers, tmp_path: Path
) -> None:
    """As by a stop right after a reload: what the process before held is released, and does not run out."""
    agent, told = await led_before(quorum, tmp_path), []
    agent.event_bus.subscribe(lambda change: told.append(change["event"]))
    asyncio.get_running_loop().call_soon(agent.shutdown_signal.trigger, ShutdownPlan("it is stopped"))
    await agent.run(is_reloaded=True)
    assert "lost" in told


async def test_a_step_down_that_is_asked_for_before_the_agent_has_resumed_is_carried_out(
    quorum: LocalRedisServers, tmp_path: Path
) -> None:
    """Who asks during a reload is the first that the next process hears; it knows no other node yet."""
    agent = await led_before(quorum, tmp_path)
    running = asyncio.create_task(agent.run(is_reloaded=True))
    order = StepDownRequest("default", to=None, drains=False, is_forced=True, timeout_ms=0)
    done = await agent.controller.step_down(order, PeerCredentials(pid=1, uid=0, gid=0, groups=frozenset()))
    assert done.node == "a"
    assert agent.registry.nodes().keys() == {"a"}
    agent.shutdown_signal.trigger(ShutdownPlan("the test is over"))
    await running
