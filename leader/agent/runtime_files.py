"""The agent's socket, directories and locks.

A temporary-file cleaner may delete a live socket, leaving a leader that no client can reach. Missing files
are therefore recreated. Existing connections stay open.
"""

import socket
import stat
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from leader.base.files import FileLock
from leader.base.immutable import immutable
from leader.base.logs import log
from leader.base.replica import is_replica_agent
from leader.config.model import ApiConfig
from leader.election.store import make_directory
from leader.http_server.binding import (
    TcpListener,
    bind_socket,
    make_socket_directory,
    remove_placeholder_directory,
    set_permissions,
)
from leader.http_server.peers import has_peer_credentials, is_private_socket

PRIVATE_SOCKET_MODE = 0o600


def socket_mode(api: ApiConfig) -> int:
    """Return the socket's mode. Under gVisor, a replica's jobs need a private one: see `identify_peer`."""
    return PRIVATE_SOCKET_MODE if is_replica_agent() and not has_peer_credentials() else api.socket_mode


def adopt_socket(inherited: socket.socket, path: Path, api: ApiConfig, gid: int | None) -> socket.socket:
    """Return the listening socket after a reload, with the configured mode and group."""
    if has_peer_credentials() or is_private_socket(path) or socket_mode(api) & (stat.S_IWGRP | stat.S_IWOTH):
        apply_permissions(path, api, gid)
        return inherited
    # From now on, the mode proves who a client is. But other users may already wait in this socket's backlog.
    inherited.close()
    return bind_socket(path, socket_mode(api), gid)


def apply_permissions(path: Path, api: ApiConfig, gid: int | None) -> None:
    """Apply the configured mode and group to the socket, logging any failure."""
    try:
        set_permissions(path, socket_mode(api), gid)
    except OSError as error:
        log.error("the permissions of %s cannot be changed (%s)", path, error.strerror)


def warn_if_inaccessible(path: Path, api: ApiConfig, gid: int) -> None:
    """Warn if the configured group cannot use the API socket because another group owns the socket."""
    with suppress(OSError):  # the file is missing, which is logged elsewhere
        if not api.socket_mode & stat.S_IWOTH and path.stat().st_gid != gid:
            log.warning(
                "the socket %s stays closed to the group %s, which the agent's user is not in: "
                "make it a member, or set SupplementaryGroups=%s in its unit",
                path,
                api.group,
                api.group,
            )


RUNTIME_MODE = STATE_MODE = 0o755


@immutable
class AgentDirectories:
    """The paths of the agent's runtime and state directories, which must be locked before use."""

    runtime: Path
    state: Path


@immutable
class AgentPaths:
    """The paths of the agent's socket and directories."""

    socket: Path
    directories: AgentDirectories

    @property
    def locked(self) -> tuple[Path, Path, Path]:
        """The paths that an agent locks for its exclusive use."""
        return self.directories.runtime, self.directories.state, self.socket

    def create_directories(self) -> None:
        """Create the runtime, state and socket directories if they are missing.

        Raises:
            ConfigurationError: the runtime or state directory cannot be created, or other users control it.
            Refused: the socket's directory cannot be created.
        """
        make_directory(self.directories.runtime, RUNTIME_MODE)
        make_directory(self.directories.state, STATE_MODE)
        make_socket_directory(self.socket)
        if self.socket not in (self.directories.runtime, self.directories.state):
            remove_placeholder_directory(self.socket)


@dataclass(slots=True)
class SocketsAndLocks:
    """The listening sockets and locks that the agent keeps open, even across a reload."""

    listening: socket.socket
    tcp_listener: TcpListener
    locks: tuple[FileLock, ...]
    is_inherited: bool = False
    """Whether the sockets and locks were inherited through a reload."""
    gid: int | None = None
    """The ID of `[api] group`, once it is known."""

    def descriptors(self) -> tuple[int, ...]:
        """Return the file descriptors to pass on at a reload: the Unix socket, then the locks."""
        return self.listening.fileno(), *(lock.descriptor for lock in self.locks)

    def release(self) -> None:
        """Close the sockets and release the locks."""
        self.listening.close()
        self.tcp_listener.close()
        for lock in self.locks:
            lock.release()


class RuntimeFileRestorer:
    """Detect and recreate a deleted socket, lock file or directory."""

    def __init__(self, paths: AgentPaths, resources: SocketsAndLocks, api: ApiConfig) -> None:
        self._paths = paths
        self._resources = resources
        self._api = api
        self._socket = _inode(paths.socket)

    def needs_restore(self) -> bool:
        """Return whether the socket or a lock file was deleted or replaced."""
        return self._is_socket_lost() or not all(lock.is_intact() for lock in self._resources.locks)

    def _is_socket_lost(self) -> bool:
        inode = _inode(self._paths.socket)
        # A socket that was deleted during a reload was already missing when its inode was recorded.
        return inode is None or inode != self._socket

    def restore(self) -> None:
        """Recreate the missing directories, locks and socket without disconnecting clients.

        Raises:
            AgentAlreadyRunningError: another agent has acquired a lock.
            ConfigurationError: the runtime or state directory cannot be created, or other users control it.
            Refused: the operating system does not allow creating a file.
        """
        self._paths.create_directories()
        locks = list(self._resources.locks)
        for index, path in enumerate(self._paths.locked):
            locks[index] = _reacquire(path, locks[index])
            self._resources.locks = tuple(locks)  # keeps this lock if the next one fails
        if self._is_socket_lost():
            self._resources.listening = bind_socket(
                self._paths.socket, socket_mode(self._api), self._resources.gid
            )
            self._socket = _inode(self._paths.socket)


def _reacquire(path: Path, lock: FileLock) -> FileLock:
    """Return the lock, or a newly acquired one if its file was deleted."""
    if lock.is_intact():
        return lock
    taken = FileLock(path)
    lock.release()
    return taken


def _inode(path: Path) -> int | None:
    """Return the file's inode number, or None if it is missing."""
    try:
        return path.stat().st_ino
    except OSError:
        return None
