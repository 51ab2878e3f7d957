"""Hides this machine's umask, temporary directory and agent, so that no result depends on them.

`debian_host.py` hides its cron and shell. The machines of `.ci/machines` differ in each of these.
"""

import os
import socket
import stat
import tempfile
from pathlib import Path

import pytest

from leader.base.child_process import ChildProcess
from leader.base.libc import call_libc
from leader.base.paths import choose_client_socket
from leader.jobs.inventory import scan_client
from tests.support import debian_host

MAX_TMPDIR_BYTES = 16
"""A socket's path has at most 107 bytes, and one in `tmp_path` needs about 80 and the user's name."""
FALLBACK_TMPDIR = "/tmp"  # noqa: S108 - the tests create private directories in it
MISSING_DIRECTORY = "/nonexistent/leader"
SYSTEM_SOCKET = choose_client_socket({})
PR_SET_DUMPABLE = 4


def use_standard_umask() -> None:
    """Create files as most machines do. Tests run programs as other users, who must be able to read them."""
    os.umask(0o022)


def use_short_temporary_directory() -> None:
    """Replace a TMPDIR that is too long for the paths of sockets, or that is closed to other users."""
    directory = Path(tempfile.gettempdir()).resolve()
    is_open = all(path.stat().st_mode & stat.S_IXOTH for path in (directory, *directory.parents))
    if len(bytes(directory)) > MAX_TMPDIR_BYTES or not is_open:
        os.environ["TMPDIR"] = tempfile.tempdir = FALLBACK_TMPDIR


def restore_proc_access() -> None:
    """Let subprocesses open /proc/PID/fd and /proc/PID/cwd of this process again.

    After a test has called `seteuid`, that needs CAP_SYS_PTRACE, which root lacks in a container. It stays so
    when the user is changed back. See PR_SET_DUMPABLE in prctl(2).
    """
    call_libc("prctl", PR_SET_DUMPABLE, 1, 0, 0, 0)


def scan_as_on_debian(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make the crontab scanner, which is a subprocess, assume Debian's cron and shell too."""

    def start(command: list[str], **options: object) -> ChildProcess:
        words = [debian_host.__name__ if word == debian_host.SCANNER_MODULE else word for word in command]
        return ChildProcess(words, **options)

    monkeypatch.setattr(scan_client, "ChildProcess", start)


def hide_installed_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    """Point the default socket and configuration file to paths that do not exist, also for subprocesses.

    The doctor probes the system's socket whatever the variables say, so in this process that is missing too.
    """
    monkeypatch.setenv("LEADER_RUNTIME_DIR", MISSING_DIRECTORY)
    monkeypatch.setenv("LEADER_CONFIG", f"{MISSING_DIRECTORY}/leader.toml")
    connect = socket.socket.connect

    def connect_unless_installed_agent(connection: socket.socket, address: object) -> None:
        connect(connection, MISSING_DIRECTORY if address == SYSTEM_SOCKET else address)

    monkeypatch.setattr(socket.socket, "connect", connect_unless_installed_agent)
