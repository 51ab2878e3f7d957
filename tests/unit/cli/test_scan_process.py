"""The scanner's process."""

import json
import socket
import subprocess
import sys

import pytest

pytestmark = pytest.mark.stage("process")  # starts many processes

REQUEST = {
    "socket": "/run/leader/leader.sock",
    "elections": [],
    "users": [],
    "group": "leader",
    "agent_uid": 0,
}


@pytest.mark.parametrize("sent", ["", json.dumps(REQUEST) + "\n"], ids=["before-request", "before-reply"])
def test_scanner_exits_quietly_if_the_agent_closes_the_connection(tmp_path, sent):
    """A reload does that, and must leave no traceback in the journal."""
    agent, scanner = socket.socketpair()
    with agent:
        agent.sendall(sent.encode())
    with scanner:
        command = [sys.executable, "-m", "leader.cli.scan", tmp_path]
        result = subprocess.run(command, stdin=scanner, capture_output=True, check=False)
    assert (result.returncode, result.stderr) == (0, b"")
