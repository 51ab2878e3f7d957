"""Restoring the agent's socket and locks after they were deleted."""

import pytest

from leader.agent.runtime_files import AgentDirectories, AgentPaths, RuntimeFileRestorer, SocketsAndLocks
from leader.base.files import FileLock
from leader.config.model import ApiConfig
from leader.errors import AgentAlreadyRunningError
from leader.http_server.binding import TcpListener, bind_socket
from tests.support.agents import short_directory


def test_socket_deleted_during_a_reload_is_recreated():
    """The new process inherits the listening socket, and never sees its file."""
    with short_directory() as root:
        paths = AgentPaths(root / "socket", AgentDirectories(root / "run", root / "state"))
        paths.create_directories()
        with bind_socket(paths.socket) as listening:
            resources = SocketsAndLocks(listening, TcpListener(), tuple(map(FileLock, paths.locked)))
            paths.socket.unlink()
            restorer = RuntimeFileRestorer(paths, resources, ApiConfig())
            assert restorer.needs_restore()
            restorer.restore()
            assert paths.socket.is_socket()
            assert not restorer.needs_restore()
            resources.release()


def test_partially_failed_runtime_file_restore_can_be_retried():
    """The agent must not be locked out by a lock that it took in the first attempt."""
    with short_directory() as root:
        paths = AgentPaths(root / "socket", AgentDirectories(root / "run", root / "state"))
        paths.create_directories()
        with bind_socket(paths.socket) as listening:
            resources = SocketsAndLocks(listening, TcpListener(), tuple(map(FileLock, paths.locked)))
            restorer = RuntimeFileRestorer(paths, resources, ApiConfig())
            for path in (paths.socket, *(lock.path for lock in resources.locks)):
                path.unlink()
            rival = FileLock(paths.directories.state)
            with pytest.raises(AgentAlreadyRunningError):
                restorer.restore()
            rival.release()
            restorer.restore()
            assert paths.socket.is_socket()
            assert not restorer.needs_restore()
            resources.release()
