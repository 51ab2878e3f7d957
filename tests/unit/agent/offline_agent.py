"""A real agent that has not started, and so contacts no Redis server."""

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from leader.agent import feature_wiring
from leader.agent.agent import Agent
from leader.agent.feature_wiring import make_agent
from leader.agent.runtime_files import AgentDirectories
from leader.base import clock
from leader.config.load import from_document
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.jobs.run_log.database import LogDatabase
from leader.membership.entry import encode
from leader.redis_client.factory import make_instances
from tests.unit.membership.entry_example import ENTRY


@contextmanager
def offline_agent(directory: Path, lease: str = "5m", **sections: dict) -> Iterator[Agent]:
    """Provide the agent of node a, with further sections of its configuration."""
    quorum = {"instances": [f"unix://{directory}/redis.sock"], "lease": lease}
    config = from_document({"cluster": "prod", "quorum": quorum, **sections}, "leader.toml", node="a")
    directories = AgentDirectories(directory, directory)
    with ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        # An agent leaves its databases open until its process exits, but this process goes on.
        patch.setattr(
            feature_wiring, "LogDatabase", lambda *args: stack.enter_context(closing(LogDatabase(*args)))
        )
        agent = make_agent(config, directories, directory / "socket", make_instances(config))
        try:
            yield agent
        finally:
            agent.features.close()
            agent.driver.close()


def register_node_b(agent: Agent, age_ms: int = 0, **fields: object) -> None:
    """Let the agent read an entry of node b, written `age_ms` ago."""
    entry = RawNodeRegistryEntry("b", age_ms, encode(replace(ENTRY, **fields)))
    agent.registry.update("server", [entry], clock.now_ns())
