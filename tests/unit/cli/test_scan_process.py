"""The scanner's process."""

import json
import socket
import subprocess
import sys

import pytest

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


def ask_scanner(root, request):
    """Send a request to a scanner of `root`; return its reply and its error output."""
    agent, scanner = socket.socketpair()
    with agent:
        agent.sendall(json.dumps(request).encode() + b"\n")
        with scanner:
            command = [sys.executable, "-m", "leader.cli.scan", root]
            result = subprocess.run(command, stdin=scanner, capture_output=True, text=True, check=False)
        return agent.recv(4096), result.stderr


def test_scanner_ignores_an_unknown_setting(tmp_path):
    """Between a package's upgrade and the reload, agent and scanner are of different releases."""
    reply, errors = ask_scanner(tmp_path, REQUEST | {"new_setting": True})
    assert (reply.partition(b"\n")[0].isdigit(), errors) == (True, "")


def test_scanner_refuses_a_setting_of_the_wrong_type(tmp_path):
    """It says so in one sentence, and sends no inventory."""
    reply, errors = ask_scanner(tmp_path, REQUEST | {"users": 5})
    assert reply == b""
    assert errors.startswith("leader: the scan request is invalid")
