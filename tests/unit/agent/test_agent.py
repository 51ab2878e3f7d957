"""An agent without instances that answer: what it lets its elections do."""

from pathlib import Path

from leader.agent.agent import Agent
from leader.agent.runtime_files import AgentDirectories
from leader.config.load import from_document
from leader.instances.factory import make_instances
from leader.protocol.events import LeadershipEndCause
from leader.protocol.member import ElectionWithdrawn


async def test_a_node_that_becomes_fit_contends_for_no_election_that_a_reload_drops(tmp_path: Path) -> None:
    """The reload may still wait for a hook, and nobody would give back what was won meanwhile."""
    document = {
        "cluster": "prod",
        "quorum": {"instances": ["redis://127.0.0.1"]},
        "elections": {"kept": {}, "dropped": {}},
    }
    config = from_document(document, "leader.toml", node="a")
    agent = Agent(config, AgentDirectories(tmp_path, tmp_path), tmp_path / "socket", make_instances(config))
    agent.driver.start(agent.workers)
    agent.eligibility.forbid(LeadershipEndCause.UNFIT, "no disk")
    agent.driver.feed("dropped", ElectionWithdrawn("it was removed from this node's configuration"))
    agent.eligibility.allow(LeadershipEndCause.UNFIT)
    allowed = {name for name, elector in agent.driver.electors.items() if elector.allowed}
    agent.driver.close()
    assert allowed == {"kept"}
