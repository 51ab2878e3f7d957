"""The eligibility, the start, the liveness and readiness checks, and the end of an agent."""

import asyncio
from pathlib import Path

import pytest

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.election.rules.coordinator import ElectionWithdrawn
from leader.election.rules.events import LeadershipEndCause, LeaseClaimBlockReason, LeaseClaimsBlocked
from leader.election.shutdown import ShutdownPlan
from leader.election.store import HOLDERS_FILE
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


async def test_follower_has_a_holder_file_before_its_first_takeover(tmp_path: Path) -> None:
    """A takeover then only overwrites it."""
    with offline_agent(tmp_path):
        assert (tmp_path / HOLDERS_FILE).is_file()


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


@pytest.mark.parametrize(("overdue_s", "is_alive"), [(9, True), (11, False)])
async def test_liveness_check_fails_once_the_election_timer_is_a_lease_overdue(
    tmp_path: Path, monkeypatch, overdue_s: int, *, is_alive: bool
) -> None:
    """Such an agent may still respond to requests, but it no longer takes part in elections."""
    with offline_agent(tmp_path, lease="10s") as agent, monkeypatch.context() as patch:
        patch.setattr(clock, "now_ns", lambda: agent.driver.wake_at + overdue_s * SECOND_NS)
        assert agent.status.alive() == is_alive


async def test_readiness_check_fails_if_a_server_has_another_configuration(agent, monkeypatch) -> None:
    """The Redis server responds, but this node can never lead."""
    (worker,), (elector,) = agent.workers.values(), agent.driver.electors.values()
    worker.replied_at = clock.now_ns()
    assert agent.status.unready_reasons() == []
    block = LeaseClaimsBlocked(LeaseClaimBlockReason.OTHER_CONFIGURATION, worker.name, "b")
    monkeypatch.setattr(type(elector.election_state), "claim_block", lambda *_: block)
    (reason,) = agent.status.unready_reasons()
    assert "has a different server list, lease or settings version, written by node b" in reason


async def test_follower_stops_without_waiting_for_replication(agent, monkeypatch) -> None:
    """Only a leader has a checkpoint that its successor needs."""
    monkeypatch.setattr("leader.agent.agent.FINAL_REPLICATION_TIMEOUT_S", 3600)
    monkeypatch.setattr(agent.records, "_responding", agent.workers.keys)
    assert agent.records.has_majority()
    agent.shutdown_signal.trigger(ShutdownPlan("it was stopped"))
    await asyncio.wait_for(agent.run(), WAIT_TIMEOUT_S)
    assert not agent.records.replicated().is_set()
