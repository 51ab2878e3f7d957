"""A Python that was built with old system headers, as conda-forge's are, lacks some Linux names."""

import subprocess
import sys
from pathlib import Path

from tests.support.node import PROJECT

REMOVE_NAMES = """
import fcntl, os, socket
vars(os).pop("O_PATH", None)
vars(os).pop("pidfd_open", None)
vars(fcntl).pop("F_OFD_GETLK", None)
vars(fcntl).pop("F_OFD_SETLK", None)
vars(socket).pop("TCP_USER_TIMEOUT", None)
"""


def run_without_names(program: str) -> None:
    """Run a program in a Python that lacks the names, and check that it succeeds."""
    subprocess.run([sys.executable, "-c", REMOVE_NAMES + program], cwd=PROJECT, check=True)


def test_safe_path_follows_an_own_symlink_without_o_path(tmp_path: Path) -> None:
    """Only a descriptor with that flag can refer to the link itself."""
    (tmp_path / "link").symlink_to("target")
    run_without_names(f"""
from leader.guards.safe_path import SafePathResolver
assert SafePathResolver().open_parent("{tmp_path}/link")[1] == "target"
""")


def test_service_lock_admits_one_copy_without_the_fcntl_names(tmp_path: Path) -> None:
    """The locks of two descriptors conflict even within one process."""
    run_without_names(f"""
from leader.guards.service_lock import ServiceLock
locks = [ServiceLock("{tmp_path}/socket", "default", "worker") for _ in range(2)]
assert [lock.try_acquire() for lock in locks] == [True, False]
""")


def test_http_port_gets_its_timeout_without_the_socket_name() -> None:
    """The agent would otherwise fail to open `[api] listen`."""
    run_without_names("""
from leader.http_server.binding import KEEPALIVE_TIMEOUT_S, enable_keepalive
with socket.socket() as listening:
    enable_keepalive(listening)
    assert listening.getsockopt(socket.IPPROTO_TCP, 18) == KEEPALIVE_TIMEOUT_S * 1000
""")


def test_exit_of_a_process_is_seen_without_pidfd_open() -> None:
    """The run of an `is-leader` line would otherwise end at once."""
    run_without_names("""
import select, subprocess
from leader.base.pidfd import pidfd_open
child = subprocess.Popen(["cat"], stdin=subprocess.PIPE)
descriptor = pidfd_open(child.pid)
assert not os.get_inheritable(descriptor)
assert select.select([descriptor], [], [], 0)[0] == []
child.communicate()
assert select.select([descriptor], [], [], 0)[0] == [descriptor]
try:
    pidfd_open(child.pid)
except ProcessLookupError:
    pass
else:
    raise SystemExit("a process that is gone was opened")
""")
