"""The agent as a process: what it decides without one."""

from typing import cast

import pytest

from leader.agent.runtime_files import AgentPaths
from leader.agent.service import AgentProcessRunner
from leader.config.load import from_document


@pytest.mark.parametrize(("lease", "patience_s"), [("1s", 0.1), ("10s", 1.0), ("1h", 5.0)])
def test_a_host_name_holds_up_a_reload_for_a_tenth_of_the_lease_and_never_long(
    lease: str, patience_s: float
) -> None:
    """Nobody is answered meanwhile, and a service manager ends who gives no sign of life."""
    quorum = {"instances": ["redis://127.0.0.1"], "lease": lease}
    config = from_document({"cluster": "prod", "quorum": quorum}, "leader.toml", node="a")
    service = AgentProcessRunner(config, cast(AgentPaths, None), lambda _: [], reload=None)
    assert service._dns_timeout_s == patience_s
