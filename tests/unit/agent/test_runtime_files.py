"""Restoring the agent's socket and locks after they were deleted."""

import stat

import pytest

from leader.agent import runtime_files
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


def test_recreated_socket_of_a_replica_without_peer_credentials_is_private(monkeypatch, directory):
    """Under gVisor, only the socket's mode shows who a client is. With a wider one, no job could start."""
    monkeypatch.setattr(runtime_files, "is_replica_agent", lambda: True)
    monkeypatch.setattr(runtime_files, "has_peer_credentials", lambda: False)
    paths = AgentPaths(directory / "socket", AgentDirectories(directory / "run", directory / "state"))
    paths.create_directories()
    with bind_socket(paths.socket) as listening:
        resources = SocketsAndLocks(listening, TcpListener(), tuple(map(FileLock, paths.locked)))
        paths.socket.unlink()
        RuntimeFileRestorer(paths, resources, ApiConfig()).restore()
        mode = stat.S_IMODE(paths.socket.stat().st_mode)
        resources.release()
    assert mode == 0o600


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
