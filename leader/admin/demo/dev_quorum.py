"""The local quorum that all `leader agent --dev` processes of one user share.

The first agent starts a supervisor process, which owns the servers and sends their URLs to every client.
Each agent stays connected for its lifetime, so the supervisor notices any kind of exit and stops after the
last one. A directory lock prevents races between agents that start and a supervisor that stops.
"""

import contextlib
import fcntl
import json
import os
import selectors
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from leader.admin.demo.local_servers import LocalRedisServers
from leader.base.files import check_directory_owner, open_regular_file, read_stripped
from leader.base.python_command import python_command
from leader.errors import RedisServerUnusableError
from leader.redis_client.executable import find_server

DEFAULT_COUNT = 3

_LOCK_NAME = "lock"
_SOCKET_NAME = "s"
_LOG_NAME = "supervisor.log"
_RESPONSE_TIMEOUT_S = 20.0
_RETRY_INTERVAL_S = 0.05

# Append the path, so that installed packages take precedence over a checkout.
_SUPERVISE = (
    f"import sys; sys.path.append({str(Path(__file__).parents[3])!r}); "
    "from leader.admin.demo.dev_quorum import supervise; supervise()"
)


class DevRedisServersHandle:
    """A handle that keeps the local Redis servers for `leader agent --dev` running.

    The servers are shared, and they stop when the last agent closes its handle.
    """

    def __init__(self, urls: list[str], connection: socket.socket) -> None:
        self.urls = urls
        self._connection = connection

    def fileno(self) -> int:
        """Return the file descriptor of this handle.

        To keep the development Redis servers running across an exec, the caller must make it inheritable.
        """
        return self._connection.fileno()

    def close(self) -> None:
        """Release this handle. The development Redis servers stop when no handle is left."""
        self._connection.close()


def join_dev_quorum(directory: Path, count: int = DEFAULT_COUNT) -> DevRedisServersHandle:
    """Return a handle on the shared development Redis servers in `directory`, once they are ready.

    Start `count` servers if none are running. They stop when the last agent closes its handle.

    Raises:
        RedisServerUnusableError: no server is installed, or it failed to start.
    """
    directory = directory.absolute()
    with locked(directory):
        connection = _connect(directory) or _start(directory, count)
        try:
            return DevRedisServersHandle(_read_urls(connection, directory), connection)
        except BaseException:
            connection.close()
            raise


@contextlib.contextmanager
def locked(directory: Path) -> Iterator[None]:
    """Create and lock the development Redis servers' directory for the duration of a `with` block.

    The lock keeps other processes from attaching to the servers or stopping them.

    Raises:
        RedisServerUnusableError: the directory cannot be created or used.
    """
    try:
        descriptor = _lock(directory)
    except OSError as error:
        message = f"the directory {directory} of the --dev quorum cannot be used ({error.strerror})"
        raise RedisServerUnusableError(
            f"{message}; remove it, or set LEADER_RUNTIME_DIR to another"
        ) from error
    try:
        yield
    finally:
        os.close(descriptor)


def _lock(directory: Path) -> int:
    """Create and lock `directory`, and return the lock's file descriptor.

    Retry if another process deletes the directory during the wait for the lock.
    """
    while True:
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            check_directory_owner(directory)
            descriptor = open_regular_file(directory / _LOCK_NAME, os.O_RDWR | os.O_CREAT, 0o600)
        except FileNotFoundError:
            continue
        except FileExistsError:  # also raised if the directory is removed during mkdir
            if directory.exists() and not directory.is_dir():
                raise
            continue
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        with contextlib.suppress(FileNotFoundError):
            if os.path.samestat((directory / _LOCK_NAME).stat(), os.fstat(descriptor)):
                return descriptor
        os.close(descriptor)


def try_lock(directory: Path) -> int | None:
    """Try to lock `directory` without blocking; return the lock's file descriptor, or None if it is busy."""
    descriptor = os.open(directory / _LOCK_NAME, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        os.close(descriptor)
        return None
    return descriptor


def _connect(directory: Path) -> socket.socket | None:
    connection = socket.socket(socket.AF_UNIX)
    connection.settimeout(_RESPONSE_TIMEOUT_S)
    try:
        connection.connect(str(directory / _SOCKET_NAME))
    except OSError:
        connection.close()
        return None
    return connection


def _start(directory: Path, count: int) -> socket.socket:
    """Start the process that supervises `count` development Redis servers, and connect to it.

    That process inherits a socket that is already listening, so connecting need not wait for its startup.
    """
    program = find_server()
    _clean(directory)
    with contextlib.closing(_listen(directory)) as listener, (directory / _LOG_NAME).open("wb") as log:
        arguments = [str(directory), str(count), str(program), str(listener.fileno())]
        # The shell exits immediately, so the supervisor is reparented to init.
        subprocess.run(
            ["/bin/sh", "-c", '"$0" "$@" &', *python_command(), "-c", _SUPERVISE, *arguments],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd="/",
            start_new_session=True,
            pass_fds=[listener.fileno()],
            check=True,
        )
    connection = _connect(directory)
    if connection is None:
        raise RedisServerUnusableError(
            f"the --dev quorum in {directory} does not start; see {directory / _LOG_NAME}"
        )
    return connection


def _clean(directory: Path) -> None:
    """Delete the files that development Redis servers left behind when their supervisor was killed."""
    for path in directory.iterdir():
        if path.is_dir():
            shutil.rmtree(path, ignore_errors=True)
        elif path.name != _LOCK_NAME:
            path.unlink()


def _listen(directory: Path) -> socket.socket:
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.bind(str(directory / _SOCKET_NAME))
        listener.listen(128)
    except OSError as error:
        listener.close()
        message = f"no socket can be made in {directory} ({error.strerror or error}); choose a shorter path"
        raise RedisServerUnusableError(message) from error
    return listener


def _read_urls(connection: socket.socket, directory: Path) -> list[str]:
    try:
        with connection.makefile("rb") as stream:
            received = stream.readline()
        if not received.endswith(b"\n"):
            raise ConnectionResetError
    except ConnectionError as error:
        raise RedisServerUnusableError(_startup_error(directory)) from error
    except OSError as error:
        raise RedisServerUnusableError(
            f"the --dev quorum in {directory} does not answer; end it and try again"
        ) from error
    urls: list[str] = json.loads(received)
    return urls


def _startup_error(directory: Path) -> str:
    lines = read_stripped(directory / _LOG_NAME).splitlines()
    return f"the --dev quorum in {directory} did not start: {lines[-1] if lines else 'its log is empty'}"


# The process that owns the servers.


def supervise() -> None:
    """Run the development Redis servers until the last agent disconnects, then delete their files."""
    directory, count, program, descriptor = sys.argv[1:]
    signal.signal(signal.SIGTERM, lambda _signal, _frame: sys.exit())
    listener = socket.socket(fileno=int(descriptor))
    supervisor = _DevAgentConnectionTracker(Path(directory), listener)
    try:
        with LocalRedisServers(Path(directory), int(count), program=Path(program)) as quorum:
            supervisor.serve(quorum.urls)
    except RedisServerUnusableError as error:
        sys.exit(str(error))
    supervisor.remove_directory()


class _DevAgentConnectionTracker:
    """A tracker of the agents that use the shared development Redis servers.

    It lets the servers stop when the last agent disconnects. They cannot stop before the first agent has
    received their URLs, because that agent holds the lock on their directory until then.
    """

    def __init__(self, directory: Path, listener: socket.socket) -> None:
        self._directory = directory
        self._listener = listener
        self._lock_file = (directory / _LOCK_NAME).stat()
        self._lock: int | None = None
        self._greeting = b""
        self._agents: set[socket.socket] = set()
        self._selector = selectors.DefaultSelector()

    def serve(self, urls: list[str]) -> None:
        self._greeting = json.dumps(urls).encode() + b"\n"
        self._listener.setblocking(False)
        self._selector.register(self._listener, selectors.EVENT_READ)
        while self._agents or not self._should_exit():
            self._poll(None if self._agents else _RETRY_INTERVAL_S)

    def remove_directory(self) -> None:
        """Delete the development Redis servers' directory, if this process holds its lock.

        `serve` acquires that lock before it returns, and the lock is held until the process exits.
        """
        if self._lock is not None and os.path.samestat(os.fstat(self._lock), self._lock_file):
            shutil.rmtree(self._directory, ignore_errors=True)

    def _should_exit(self) -> bool:
        """Return True if no agent is using or connecting to the development Redis servers.

        In that case, keep the servers' directory locked, so that no agent connects during the shutdown.
        """
        try:
            self._lock = try_lock(self._directory)
        except FileNotFoundError:
            return True  # the directory was removed, so no agent can connect
        if self._lock is None:
            return False  # an agent is joining; the next poll accepts it
        self._poll(0)
        if self._agents:
            os.close(self._lock)
        return not self._agents

    def _poll(self, timeout_s: float | None) -> None:
        for key, _ in self._selector.select(timeout_s):
            if key.fileobj is self._listener:
                self._accept()
            elif isinstance(key.fileobj, socket.socket):
                self._drop_if_closed(key.fileobj)

    def _accept(self) -> None:
        with contextlib.suppress(BlockingIOError):
            agent, _ = self._listener.accept()
            self._agents.add(agent)
            self._selector.register(agent, selectors.EVENT_READ)
            with contextlib.suppress(OSError):  # already disconnected; the next poll notices
                agent.send(self._greeting)

    def _drop_if_closed(self, agent: socket.socket) -> None:
        """Close and stop tracking an agent's socket if the agent has disconnected."""
        with contextlib.suppress(OSError):
            if agent.recv(4096):
                return
        self._selector.unregister(agent)
        self._agents.remove(agent)
        agent.close()
