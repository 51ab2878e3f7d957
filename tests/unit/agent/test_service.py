"""The parts of the agent's process runner that can be tested without a process."""

import json
import re
from typing import cast

import pytest

from leader.agent.runtime_files import AgentPaths
from leader.agent.service import AgentProcessRunner, _user_facing_error
from leader.config.load import from_document


@pytest.mark.parametrize(("lease", "timeout_s"), [("1s", 0.1), ("10s", 1.0), ("1h", 5.0)])
def test_reload_dns_timeout_is_a_tenth_of_the_lease_and_capped(lease: str, timeout_s: float) -> None:
    """No request is answered meanwhile, and a service manager kills a process that sends no keep-alive."""
    quorum = {"instances": ["redis://127.0.0.1"], "lease": lease}
    config = from_document({"cluster": "prod", "quorum": quorum}, "leader.toml", node="a")
    service = AgentProcessRunner(config, cast(AgentPaths, None), lambda _: [], reload=None)
    assert service._dns_timeout_s == timeout_s


def test_crash_message_names_the_innermost_line() -> None:
    """The agent prints no traceback, so a report has only this line."""
    with pytest.raises(json.JSONDecodeError) as crash:
        json.loads("")
    error = _user_facing_error(ExceptionGroup("", [ExceptionGroup("", [crash.value])]))
    assert re.match(r"the agent crashed at decoder\.py:\d+ \(JSONDecodeError: ", str(error))
    assert "at an unknown place" in str(_user_facing_error(ExceptionGroup("", [KeyError()])))
