"""The kernel says who is at the other end of a Unix socket."""

import os
import pwd
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from leader.server.peers import (
    PeerCredentials,
    claim_denial_reason,
    control_denial_reason,
    read_peer_credentials,
)

WITH_GROUPS = """
import os, socket, sys
os.setgroups([int(group) for group in sys.argv[2].split(",")])
os.setgid(1234)
os.setuid(4321)
sock = socket.socket(socket.AF_UNIX)
sock.connect(sys.argv[1])
sock.recv(1)
"""


def test_this_process_is_its_own_peer() -> None:
    """Its process id, user, group and groups."""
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
def test_supplementary_groups_count_up_to_256(groups: list[int], seen: set[int]) -> None:
    """`adduser www-data leader` lets www-data ask; who has more groups than fit has none of them."""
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


def test_what_is_no_socket_of_this_machine_is_an_error() -> None:
    """Nobody is taken for user 0 by accident."""
    with socket.socket(socket.AF_INET) as sock, pytest.raises(OSError, match=r"."):
        read_peer_credentials(sock)


NOBODY = PeerCredentials(1, pwd.getpwnam("nobody").pw_uid, 65534, frozenset({65534}))


def test_a_user_of_jobs_may_claim_and_change_nothing_else() -> None:
    """By name; others are told of the key first, and then of the group."""
    assert claim_denial_reason(NOBODY, "games", ("www-data", "nobody")) == ""
    assert control_denial_reason(NOBODY, "games") == (
        "user nobody may not do this: put it in the group games: adduser nobody games"
    )
    told = claim_denial_reason(NOBODY, "games", ("www-data",))
    assert told.index("add it to [jobs] users") < told.index("adduser nobody games")
    assert claim_denial_reason(None, "games", ("nobody",)), "who is not known is nobody's user"


def test_a_group_that_this_machine_lacks_is_to_be_made_first() -> None:
    """The advice can be typed as it stands."""
    told = control_denial_reason(NOBODY, "no-such-group")
    assert told.endswith("groupadd no-such-group && adduser nobody no-such-group")
