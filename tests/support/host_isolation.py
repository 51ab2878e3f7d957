"""Hides this machine's umask, temporary directory, cron, shell and agent, so that no result depends on them.

`.ci/machines` runs `make test` on machines that differ in each of these.
"""

import os
import socket
import stat
import tempfile
from pathlib import Path

import pytest

from leader.base.paths import choose_client_socket
from leader.jobs.crontab import host
from leader.jobs.crontab.dialects import DEBIAN
from leader.jobs.crontab.parser import CronHostEnvironment

MAX_TMPDIR_BYTES = 16
"""A socket's path has at most 107 bytes, and one in `tmp_path` needs about 80 and the user's name."""
FALLBACK_TMPDIR = "/tmp"  # noqa: S108 - the tests create private directories in it
MISSING_DIRECTORY = "/nonexistent/leader"
SYSTEM_SOCKET = choose_client_socket({})


def use_standard_umask() -> None:
    """Create files as most machines do. Tests run programs as other users, who must be able to read them."""
    os.umask(0o022)


def use_short_temporary_directory() -> None:
    """Replace a TMPDIR that is too long for the paths of sockets, or that is closed to other users."""
    directory = Path(tempfile.gettempdir()).resolve()
    is_open = all(path.stat().st_mode & stat.S_IXOTH for path in (directory, *directory.parents))
    if len(bytes(directory)) > MAX_TMPDIR_BYTES or not is_open:
        os.environ["TMPDIR"] = tempfile.tempdir = FALLBACK_TMPDIR


def assume_debian_cron_and_shell() -> None:
    """Make `local_host()` report Debian's cron, and dash as /bin/sh, in this process.

    This is no fixture, because test modules call `local_host()` on import. They have imported it by name, so
    the names that it uses are replaced instead. A test of another cron replaces `host.detect_cron` again.
    """
    host.detect_cron = lambda: DEBIAN
    host.CronHostEnvironment = lambda *facts, **named: CronHostEnvironment(
        *facts, **named | {"sh_is_dash": True}
    )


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
