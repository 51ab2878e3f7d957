"""The election eligibility of an agent whose Redis servers do not respond."""

from pathlib import Path

from leader.agent.feature_wiring import make_agent
from leader.agent.runtime_files import AgentDirectories
from leader.config.load import from_document
from leader.election.rules.coordinator import ElectionWithdrawn
from leader.election.rules.events import LeadershipEndCause
from leader.redis_client.factory import make_instances


async def test_node_that_becomes_fit_does_not_contend_in_election_removed_by_reload(tmp_path: Path) -> None:
    """The reload may still be waiting for a hook, and nothing would release a lease won meanwhile."""
    document = {
        "cluster": "prod",
        "quorum": {"instances": ["redis://127.0.0.1"]},
        "elections": {"kept": {}, "dropped": {}},
    }
    config = from_document(document, "leader.toml", node="a")
    agent = make_agent(
        config, AgentDirectories(tmp_path, tmp_path), tmp_path / "socket", make_instances(config)
    )
    agent.driver.start(agent.workers)
    agent.eligibility.forbid(LeadershipEndCause.UNFIT, "no disk")
    agent.driver.feed("dropped", ElectionWithdrawn("it was removed from this node's configuration"))
    agent.eligibility.allow(LeadershipEndCause.UNFIT)
    allowed = {name for name, elector in agent.driver.electors.items() if elector.allowed}
    agent.driver.close()
    assert allowed == {"kept"}
