"""The request that the agent sends to its scanner."""

import json

import pytest

from leader.cli.scan import _parse_request

REQUEST = {"socket": "/s", "elections": ["default"], "users": ["app"], "group": "leader", "agent_uid": 7}


def test_scanner_ignores_an_unknown_setting():
    """Between a package's upgrade and the reload, agent and scanner are of different releases."""
    settings = _parse_request(json.dumps(REQUEST | {"new_setting": True}))
    assert {name: getattr(settings, name) for name in REQUEST} == REQUEST


@pytest.mark.parametrize("line", ["{", "{}", json.dumps(REQUEST | {"users": 5})])
def test_scanner_refuses_an_invalid_request_in_one_sentence(line):
    """A setting is missing or has the wrong type, or the line is no JSON."""
    with pytest.raises(SystemExit, match="the scan request is invalid"):
        _parse_request(line)
