"""An agent without instances that answer: what it lets its elections do."""

from pathlib import Path

from leader.agent.agent import Agent, Directories
from leader.config.load import from_document
from leader.instances.factory import make_instances
from leader.protocol.events import Cause
from leader.protocol.member import Withdrawn


async def test_a_node_that_becomes_fit_contends_for_no_election_that_a_reload_drops(tmp_path: Path) -> None:
    """The reload may still wait for a hook, and nobody would give back what was won meanwhile."""
    document = {
        "cluster": "prod",
        "quorum": {"instances": ["redis://127.0.0.1"]},
        "elections": {"kept": {}, "dropped": {}},
    }
    config = from_document(document, "leader.toml", node="a")
    agent = Agent(config, Directories(tmp_path, tmp_path), tmp_path / "socket", make_instances(config))
    agent.conductor.start(agent.lanes)
    agent.contention.forbid(Cause.UNFIT, "no disk")
    agent.conductor.feed("dropped", Withdrawn("it was removed from this node's configuration"))
    agent.contention.allow(Cause.UNFIT)
    allowed = {name for name, elector in agent.conductor.electors.items() if elector.allowed}
    agent.conductor.close()
    assert allowed == {"kept"}
