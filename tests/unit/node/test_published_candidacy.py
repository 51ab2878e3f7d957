"""Whether a node tells the others that it could lead."""

from leader.election.rules.events import LeadershipEndCause
from leader.membership.entry import decode
from leader.node.own_entry import NodeRegistryEntryBuilder
from tests.unit.agent.offline_agent import offline_agent


def published_entry(agent):
    """Return the agent's entry, as another node would read it."""
    parts = agent.driver.electors, agent.eligibility, agent.health_checker, agent.workers, agent.registry
    builder = NodeRegistryEntryBuilder(agent.config, "i", {}, *parts, agent.successor_waiter, agent.features)
    return decode("a", builder.text())


async def test_node_contends_until_it_is_paused_even_if_it_only_watches_one_election(tmp_path):
    """A leader hands over only to a node that contends."""
    with offline_agent(tmp_path, elections={"default": {}, "watched": {"priority": 0}}) as agent:
        agent.driver.start(agent.workers)
        assert published_entry(agent).contends
        agent.eligibility.forbid(LeadershipEndCause.PAUSED, "maintenance")
        assert not published_entry(agent).contends
