"""A client's permission error under SELinux, whose state comes from a file in a mount namespace."""

import os
import socket
import sys
from pathlib import Path

import pytest

from tests.support.processes import run

pytestmark = pytest.mark.needs("root", "setpriv", "unshare")

WITHOUT_CAPABILITIES = "setpriv --bounding-set=-all --inh-caps=-all"
"""Root is then bound by the modes of its own files."""


@pytest.mark.parametrize(
    ("setup", "is_named"),
    [
        ("printf 1 > enforce", True),
        ("printf 1 > enforce; chmod 0 enforce", True),
        ("printf 0 > enforce", False),
        ("true", False),
    ],
    ids=["enforcing", "state is denied too", "permissive", "off"],
)
def test_permission_error_names_selinux_only_if_it_enforces(
    directory: Path, setup: str, *, is_named: bool
) -> None:
    """The socket's mode denies the access, with the same error as a policy."""
    script = (
        "set -e; mount -t tmpfs none /sys/fs; mkdir /sys/fs/selinux; cd /sys/fs/selinux; "
        f'{setup}; exec {WITHOUT_CAPABILITIES} "$@"'
    )
    path = directory / "leader.sock"
    command = [str(Path(sys.executable).with_name("leader")), "is-leader", "--socket", str(path)]
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()
        path.chmod(0)
        ended = run(["unshare", "--mount", "sh", "-c", script, "sh", *command], dict(os.environ))
    assert (ended.code, ended.stderr.count("\n")) == (3, 1)
    assert "[api] socket_mode" in ended.stderr
    assert ("SELinux" in ended.stderr) == is_named
