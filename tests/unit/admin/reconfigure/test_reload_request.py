"""Both sides of `POST /v1/reload`, in the cases that a healthy agent and root do not produce."""

import os
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from leader.admin.reconfigure import local_agent
from leader.agent.reload_route import register_reload_route
from leader.config.load import from_document
from leader.errors import AgentUnreachable, Refused
from leader.http_server.http import HttpRequest
from leader.http_server.peers import PeerCredentials
from leader.http_server.permissions import ApiPermissions
from leader.http_server.router import Router
from tests.support.accounts import identified_peer
from tests.support.fake_server import fake_unix_server

ACCEPTED = b'HTTP/1.1 200 OK\r\n\r\n{"reloading": true}\n'


@pytest.fixture(autouse=True)
def agent_socket(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Send requests to the fake agent."""
    monkeypatch.setenv("LEADER_SOCKET", str(path))


async def test_member_of_the_api_group_may_not_reload() -> None:
    """The refusal of a reload can quote a file that this user may not read."""
    config = from_document(
        {"cluster": "c", "api": {"group": "root"}, "quorum": {"instances": ["redis://web1"]}}, "test"
    )
    router, permissions = Router(()), ApiPermissions(config)
    register_reload_route(router.feature("reload"), lambda: pytest.fail("reloaded"), permissions)
    member = await identified_peer(os.geteuid() + 1, gid=0, api_group="root")
    assert permissions.control_denial_reason(member) == ""
    for peer in (member, None):
        assert router.respond(HttpRequest("POST", "/v1/reload", b"{}", peer)).status == 403


@pytest.mark.parametrize(
    ("uid", "expected"), [(os.geteuid(), signal.SIGHUP), (os.geteuid() + 1, signal.SIGKILL)]
)
def test_sighup_reaches_only_a_process_of_the_sockets_user(
    path: Path, monkeypatch: pytest.MonkeyPatch, uid: int, expected: int
) -> None:
    """The agent's account can keep a socket open until another process has the ID of its creator."""
    with socket.socket(socket.AF_UNIX) as listening, subprocess.Popen(["sleep", "600"]) as process:
        listening.bind(str(path))
        listening.listen()
        peer = PeerCredentials(pid=process.pid, uid=uid, gid=0, groups=frozenset())
        monkeypatch.setattr("leader.http_server.peers.read_peer_credentials", lambda _connection: peer)
        try:
            local_agent.reload_agent()
        except Refused:
            process.kill()
    assert process.returncode == -expected


def test_agent_that_exits_during_the_reload_is_reported(path: Path) -> None:
    """The end of the old process alone is no success."""

    def accept_and_exit(connection: socket.socket) -> None:
        connection.recv(4096)
        path.unlink()
        connection.sendall(ACCEPTED)

    with fake_unix_server(path, accept_and_exit), pytest.raises(AgentUnreachable, match="has exited"):
        local_agent.reload_and_wait(lease_ms=1000)


def test_reload_that_never_ends_times_out(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The agent's socket accepts the request, but nothing responds."""
    monkeypatch.setattr(local_agent, "RELOAD_TIMEOUT_MS", 50)
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(path))
        listening.listen()
        with pytest.raises(AgentUnreachable, match="has not reloaded within 50ms"):
            local_agent.reload_and_wait(lease_ms=0)
