"""Peer credentials of a Unix socket, and the authorization based on them."""

import os
import pwd
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from leader.http_server.peers import (
    PeerCredentials,
    claim_denial_reason,
    control_denial_reason,
    read_peer_credentials,
)
from tests.support.accounts import identified_peer

WITH_GROUPS = """
import os, socket, sys
os.setgroups([int(group) for group in sys.argv[2].split(",")])
os.setgid(1234)
os.setuid(4321)
sock = socket.socket(socket.AF_UNIX)
sock.connect(sys.argv[1])
sock.recv(1)
"""


def test_socketpair_peer_credentials_are_those_of_this_process() -> None:
    """They include the pid, user, group and supplementary groups."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        groups = frozenset(os.getgroups()) | {os.getgid()}
        assert read_peer_credentials(ours) == PeerCredentials(os.getpid(), os.getuid(), os.getgid(), groups)


@pytest.mark.needs("root")
@pytest.mark.parametrize(
    ("groups", "seen"),
    [
        ([10, 20, 30], {10, 20, 30, 1234}),
        (list(range(1, 257)), {*range(1, 257), 1234}),
        (list(range(1, 400)), {1234}),
    ],
)
def test_up_to_256_supplementary_groups_are_read(groups: list[int], seen: set[int]) -> None:
    """`usermod -aG leader www-data` authorizes www-data. With more groups than fit, none count."""
    with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX) as listening:
        path = Path(folder) / "leader.sock"
        path.parent.chmod(0o755)
        listening.bind(str(path))
        path.chmod(0o666)
        listening.listen()
        listening.settimeout(20)
        joined = ",".join(map(str, groups))
        command = [sys.executable, "-I", "-c", WITH_GROUPS, str(path), joined]
        with subprocess.Popen(command) as client:
            accepted, _ = listening.accept()
            with accepted:
                assert read_peer_credentials(accepted) == PeerCredentials(
                    client.pid, 4321, 1234, frozenset(seen)
                )


def test_peer_credentials_of_tcp_socket_raise_oserror() -> None:
    """A peer must never be mistaken for uid 0."""
    with socket.socket(socket.AF_INET) as sock, pytest.raises(OSError, match=r"."):
        read_peer_credentials(sock)


NOBODY_UID = pwd.getpwnam("nobody").pw_uid


@pytest.fixture
def _agent_is_root(monkeypatch: pytest.MonkeyPatch) -> None:
    # The agent's own user may do everything, and the tests may run as nobody.
    monkeypatch.setattr(os, "geteuid", lambda: 0)


@pytest.mark.usefixtures("_agent_is_root")
async def test_jobs_user_may_claim_but_not_control() -> None:
    """Users match by name. The denial suggests the key first, then the group."""
    nobody = await identified_peer(NOBODY_UID, 65534, "games")
    assert claim_denial_reason(nobody, "games", ("www-data", "nobody")) == ""
    assert control_denial_reason(nobody, "games") == (
        "user nobody may not do this: use sudo; or put it in the group games: "
        "usermod -aG games nobody (that can also give it the Redis password)"
    )
    told = claim_denial_reason(nobody, "games", ("www-data",))
    assert told.index("add it to [jobs] users") < told.index("usermod -aG games nobody")
    assert claim_denial_reason(None, "games", ("nobody",)), "who is not known is nobody's user"


@pytest.mark.usefixtures("_agent_is_root")
async def test_denial_suggests_groupadd_for_missing_group() -> None:
    """The suggested command works as printed."""
    nobody = await identified_peer(NOBODY_UID, 65534, "no-such-group")
    told = control_denial_reason(nobody, "no-such-group")
    assert "groupadd no-such-group && usermod -aG no-such-group nobody" in told
