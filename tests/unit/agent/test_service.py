"""Settings of the agent's process runner that can be tested without a process."""

from typing import cast

import pytest

from leader.agent.runtime_files import AgentPaths
from leader.agent.service import AgentProcessRunner
from leader.config.load import from_document


@pytest.mark.parametrize(("lease", "timeout_s"), [("1s", 0.1), ("10s", 1.0), ("1h", 5.0)])
def test_reload_dns_timeout_is_a_tenth_of_the_lease_and_capped(lease: str, timeout_s: float) -> None:
    """No request is answered meanwhile, and a service manager kills a process that sends no keep-alive."""
    quorum = {"instances": ["redis://127.0.0.1"], "lease": lease}
    config = from_document({"cluster": "prod", "quorum": quorum}, "leader.toml", node="a")
    service = AgentProcessRunner(config, cast(AgentPaths, None), lambda _: [], reload=None)
    assert service._dns_timeout_s == timeout_s
