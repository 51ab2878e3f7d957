"""The eligibility, the start and the end of an agent."""

import asyncio
from pathlib import Path

from leader.base import clock
from leader.election.rules.coordinator import ElectionWithdrawn
from leader.election.rules.events import LeadershipEndCause
from leader.election.shutdown import ShutdownPlan
from tests.support.polling import WAIT_TIMEOUT_S
from tests.unit.agent.offline_agent import offline_agent, register_node_b


async def test_node_that_becomes_fit_does_not_contend_in_election_removed_by_reload(tmp_path: Path) -> None:
    """The reload may still be waiting for a hook, and nothing would release a lease won meanwhile."""
    with offline_agent(tmp_path, elections={"kept": {}, "dropped": {}}) as agent:
        agent.driver.start(agent.workers)
        agent.eligibility.forbid(LeadershipEndCause.UNFIT, "no disk")
        agent.driver.feed("dropped", ElectionWithdrawn("it was removed from this node's configuration"))
        agent.eligibility.allow(LeadershipEndCause.UNFIT)
        assert {name for name, elector in agent.driver.electors.items() if elector.allowed} == {"kept"}


async def test_agent_is_starting_until_it_has_read_the_records_and_the_nodes(agent) -> None:
    """An earlier verdict would show other nodes' runs as interrupted. A later outage is no start."""
    (worker,) = agent.workers.values()
    assert agent.status.is_starting()
    worker.replied_at = clock.now_ns()
    agent.records.is_first_sync_over = True
    assert agent.status.is_starting()
    register_node_b(agent)
    assert not agent.status.is_starting()
    worker.replied_at = None
    assert not agent.status.is_starting()


async def test_follower_stops_without_waiting_for_replication(agent, monkeypatch) -> None:
    """Only a leader has a checkpoint that its successor needs."""
    monkeypatch.setattr("leader.agent.agent.FINAL_REPLICATION_TIMEOUT_S", 3600)
    monkeypatch.setattr(agent.records, "_responding", agent.workers.keys)
    assert agent.records.has_majority()
    agent.shutdown_signal.trigger(ShutdownPlan("it was stopped"))
    await asyncio.wait_for(agent.run(), WAIT_TIMEOUT_S)
    assert not agent.records.replicated().is_set()
