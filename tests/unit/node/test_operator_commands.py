"""A pause is both saved and in effect, or neither, despite concurrent or cancelled requests."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base import clock
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.election.rules.events import LeadershipEndCause
from leader.errors import Refused
from leader.membership.entry import encode
from leader.node.pause import NodePause, PauseStore
from tests.support.polling import eventually
from tests.unit.agent.offline_agent import offline_agent, register_node_b
from tests.unit.membership.entry_example import ENTRY
from tests.unit.node.credentials import OPERATOR

LEASE_MS = 300_000


@pytest.fixture
async def agent(tmp_path, monkeypatch):
    """Provide an agent whose state directory is `tmp_path`. Its unstarted elections get no events."""
    with offline_agent(tmp_path) as agent:
        monkeypatch.setattr(agent.driver, "feed_each", lambda _events: None)
        yield agent


@pytest.fixture
def unremovable_pause(monkeypatch):
    """Let a pause be saved, but not removed."""

    def fail(_store) -> None:
        raise OSError(30, "Read-only file system")

    monkeypatch.setattr(PauseStore, "remove", fail)


def is_paused(agent) -> bool:
    """Return whether the elections are currently blocked by a pause."""
    return LeadershipEndCause.PAUSED in agent.eligibility.reasons


async def test_concurrent_pause_and_resume_keep_file_and_memory_consistent(agent, tmp_path):
    """The two requests are serialized, in either order."""
    handler = agent.controller
    for _ in range(100):
        await handler.pause("old", None, OPERATOR)
        await asyncio.gather(handler.resume(OPERATOR), handler.pause("new", None, OPERATOR))
        assert (PauseStore(tmp_path).load() is not None) is is_paused(agent)
        assert (handler.current_pause is not None) is is_paused(agent)


async def test_pause_takes_effect_even_if_its_request_is_cancelled(agent, tmp_path):
    """Otherwise the pause would stay on disk and take effect at the next restart."""
    request = asyncio.create_task(agent.controller.pause("new disk", None, OPERATOR))
    await asyncio.sleep(0)
    request.cancel()
    with pytest.raises(asyncio.CancelledError):
        await request
    await eventually(lambda: is_paused(agent))
    assert PauseStore(tmp_path).load() is not None


@pytest.mark.usefixtures("unremovable_pause")
async def test_timed_pause_expires_even_if_its_file_cannot_be_removed(agent):
    """The agent keeps running and logs that the file still exists."""
    await agent.controller.pause("", 20, OPERATOR)
    running = asyncio.create_task(agent.controller.run())
    await eventually(lambda: not is_paused(agent))
    assert not running.done()
    running.cancel()


@pytest.mark.usefixtures("unremovable_pause")
async def test_resume_is_refused_if_pause_file_cannot_be_removed(agent):
    """The operator gets an error, because a restart would pause the node again."""
    await agent.controller.pause("", None, OPERATOR)
    with pytest.raises(
        Refused,
        match=r"^the pause cannot be ended \(Read-only file system\): make the state directory writable",
    ):
        await agent.controller.resume(OPERATOR)
    assert is_paused(agent)


async def test_pause_that_expired_while_agent_was_down_is_reported_and_removed(tmp_path: Path) -> None:
    """Otherwise setting the clock back would reactivate the pause."""
    now_ms = clock.wall_ms()
    PauseStore(tmp_path).save(NodePause("", "uid 0, pid 7", now_ms - 100, now_ms - 10))
    with offline_agent(tmp_path) as agent:
        agent.controller.start()
        assert not is_paused(agent)
        running = asyncio.create_task(agent.controller.run())
        await eventually(lambda: [change["event"] for change in agent.event_bus.recent] == ["resumed"])
        assert PauseStore(tmp_path).load() is None
        running.cancel()


async def test_drain_after_restart_waits_for_jobs_that_may_reconnect(agent):
    """Jobs of the previous agent have not reconnected yet, and must not be treated as finished."""
    assert not agent.controller.work("default")
    agent.driver.guards.expect_reconnects(clock.now_ns() + 10**12)
    assert agent.controller.work("default")
    assert str(agent.controller.work("default")) == "what ran before the agent's restart"


@pytest.mark.parametrize(
    ("node", "age_ms", "refusal"),
    [
        ("c", 0, "no node is called c: the known nodes are b"),
        ("b", LEASE_MS - 60_000, "b is alive"),
        (
            "b",
            LEASE_MS + 60_000,
            "b could not be removed from a majority of the Redis servers, so try again later: .",
        ),
    ],
)
async def test_forget_is_refused_for_an_unknown_or_live_node_or_without_a_majority(
    agent, node, age_ms, refusal
):
    """The agent's only Redis server is down."""
    register_node_b(agent, age_ms)
    with pytest.raises(Refused, match=refusal):
        await agent.controller.forget(node, OPERATOR)
    assert "b" in agent.registry.nodes()


async def test_forget_is_refused_for_this_node_although_its_entry_is_old(agent):
    """Its entry is old after an outage."""
    entry = RawNodeRegistryEntry("a", 2 * LEASE_MS, encode(replace(ENTRY, node="a")))
    agent.registry.update("server", [entry], clock.now_ns())
    with pytest.raises(Refused, match="a is alive"):
        await agent.controller.forget("a", OPERATOR)


async def test_forget_dates_the_departure_a_lease_after_the_last_entry(agent):
    """A later date would make the node's jobs seem to be running."""
    requests = []

    async def remove_from_servers(node, age_ms):
        requests.append((node, age_ms // LEASE_MS))
        return {}

    agent.controller._forget = remove_from_servers
    register_node_b(agent, 3 * LEASE_MS)
    await agent.controller.forget("b", OPERATOR)
    assert (requests, dict(agent.registry.nodes())) == ([("b", 2)], {})
