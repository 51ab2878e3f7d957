"""Local Redis servers for `--dev`, the demo and the tests.

Each server has its own process and directory, and persists nothing by default. All share a process group
that is killed when the owner exits.
"""

import contextlib
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Literal, Self

from leader.base import clock
from leader.base.process_group import KillOnExitProcessGroup
from leader.errors import RedisServerUnusableError
from leader.redis_client.connection import execute_blocking
from leader.redis_client.executable import find_server, server_name

SocketKind = Literal["unix", "tcp"]

_MAX_SOCKET_PATH_BYTES = 107 if sys.platform == "linux" else 103  # bytes; unix(7), sun_path
_START_TIMEOUT_NS = 10_000_000_000
_REPLY_TIMEOUT_S = 5.0
_READY = "eady to accept connections"  # in the log of every version: "Ready" or "now ready"
_POLL_S = 0.002


class LocalRedisServers:
    """A set of independent local Redis servers. Use it as a context manager, or call `start` and `stop`.

    Methods select a server by its zero-based index. Pass `save=True` to allow snapshots with `save_now`.
    """

    def __init__(
        self,
        directory: Path,
        count: int = 3,
        transport: SocketKind = "unix",
        *,
        save: bool = False,
        options: Sequence[str] = (),
        program: Path | None = None,
    ) -> None:
        """Prepare the servers without starting them. `options` are extra command-line arguments.

        Raises:
            RedisServerUnusableError: no server is installed, or `directory` is too long for Unix sockets.
        """
        self._program = program or find_server()
        self._saves = save
        self._owner = KillOnExitProcessGroup()
        ports = [0] * count if transport == "unix" else _free_ports(count)
        self._servers = [
            _RedisProcess(directory / str(number), port, options)
            for number, port in enumerate(ports, start=1)
        ]

    @property
    def urls(self) -> list[str]:
        """The server URLs, in index order."""
        return [server.url for server in self._servers]

    def pid(self, index: int) -> int:
        """Return the process ID of a running server."""
        process = self._servers[index].process
        assert process is not None, "the server does not run"
        return process.pid

    def start(self) -> None:
        """Start all stopped servers and wait until they are ready.

        Raises:
            RedisServerUnusableError: a server failed to start; the message quotes its log.
        """
        self._run([server for server in self._servers if not server.is_running])

    def stop(self) -> None:
        """Kill all servers, keeping their snapshots."""
        for server in self._servers:
            server.kill()
        self._owner.close()

    def kill(self, index: int) -> None:
        """Kill one server with SIGKILL."""
        self._servers[index].kill()

    def hang(self, index: int) -> None:
        """Suspend one server with SIGSTOP."""
        os.kill(self.pid(index), signal.SIGSTOP)
        os.waitpid(self.pid(index), os.WUNTRACED)  # wait until it is suspended

    def resume(self, index: int) -> None:
        """Resume a suspended server with SIGCONT."""
        os.kill(self.pid(index), signal.SIGCONT)

    def restart(self, index: int, *, keep_data: bool) -> None:
        """Kill one server and start it again, from its last snapshot if `keep_data` is set.

        Raises:
            RedisServerUnusableError: it failed to start.
        """
        server = self._servers[index]
        server.kill()
        if not keep_data:
            server.delete_snapshots()
        self._run([server])

    def save_now(self, index: int) -> None:
        """Save one Redis server's data to disk, so that `restart(keep_data=True)` can restore it."""
        assert self._saves, "these servers keep nothing: LocalRedisServers(…, save=True)"
        self.execute(index, "SAVE")

    def flush(self, index: int) -> None:
        """Delete all keys on one server."""
        self.execute(index, "FLUSHALL")

    def execute(self, index: int, *command: str) -> bytes:
        """Send a command to one server and return the start of its raw reply.

        Raises:
            OSError: the server did not reply.
        """
        return self._servers[index].execute(command)

    def _run(self, servers: Sequence["_RedisProcess"]) -> None:
        for server in servers:
            server.spawn(self._program, self._owner.id)
        deadline = clock.now_ns() + _START_TIMEOUT_NS
        try:
            for server in servers:
                server.wait_until_ready(deadline)
        except RedisServerUnusableError:
            self.stop()
            raise

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()


class _RedisProcess:
    """One Redis process on a loopback port, or on a Unix socket if the port is 0."""

    def __init__(self, directory: Path, port: int, options: Sequence[str]) -> None:
        self.directory = directory.absolute()
        self.process: subprocess.Popen[bytes] | None = None
        self._log_offset = 0
        self._address: str | tuple[str, int] = ("127.0.0.1", port)
        self.url = f"redis://127.0.0.1:{port}/0"
        listen_args: tuple[str, ...] = ("--port", str(port), "--bind", "127.0.0.1")
        if not port:
            self._address = path = str(self.directory.with_suffix(".sock"))
            self.url = f"unix://{path}"
            listen_args = ("--port", "0", "--unixsocket", path, "--unixsocketperm", "700")
            if len(os.fsencode(path)) > _MAX_SOCKET_PATH_BYTES:
                raise RedisServerUnusableError(
                    f"the path {path} is too long for a Unix socket ({_MAX_SOCKET_PATH_BYTES} "
                    "bytes at most); "
                    "choose a directory with a shorter one"
                )
        self._options = (*listen_args, *options)

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def spawn(self, program: Path, group: int) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        self._log_offset = len(self._read_log())
        self.process = subprocess.Popen(
            [
                server_name(program),
                *("--save", "", "--appendonly", "no", "--dir", str(self.directory)),
                *("--logfile", str(self._log), "--daemonize", "no"),
                *self._options,
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            executable=program,
            env={**os.environ, "LC_ALL": "C"},  # recent servers exit if the locale is not installed
            cwd=self.directory,
            process_group=group,
        )

    def wait_until_ready(self, deadline_ns: int) -> None:
        assert self.process is not None
        while not self._is_ready():
            if self.process.poll() is not None:
                self.process = None
                raise RedisServerUnusableError(f"a server did not start: {self._last_log_line()}")
            if clock.now_ns() > deadline_ns:
                raise RedisServerUnusableError(f"a server does not answer; see its log {self._log}")
            time.sleep(_POLL_S)

    def execute(self, command: Sequence[str]) -> bytes:
        return execute_blocking(self._address, command, _REPLY_TIMEOUT_S)

    def kill(self) -> None:
        process, self.process = self.process, None
        if process is not None:
            process.kill()
            process.wait()

    def delete_snapshots(self) -> None:
        for snapshot in self.directory.glob("*.rdb"):
            snapshot.unlink()

    @property
    def _log(self) -> Path:
        return self.directory / "log"

    def _is_ready(self) -> bool:
        """Return whether this Redis server accepts commands. An authentication error counts as ready.

        The server's log is checked too, since the reply could come from another server on the same port.
        """
        if _READY not in self._read_log()[self._log_offset :]:
            return False
        try:
            return not self.execute(["PING"]).startswith(b"-LOADING")
        except OSError:
            return False

    def _read_log(self) -> str:
        """Read the server's log, including earlier runs."""
        try:
            return self._log.read_text(errors="replace")
        except FileNotFoundError:
            return ""

    def _last_log_line(self) -> str:
        lines = self._read_log()[self._log_offset :].strip().splitlines()
        return lines[-1] if lines else f"nothing in its log {self._log}; try it by hand"


def _free_ports(count: int) -> list[int]:
    """Find `count` distinct ports that are currently unused."""
    with contextlib.ExitStack() as held:
        listeners = [held.enter_context(socket.socket()) for _ in range(count)]
        for listener in listeners:
            listener.bind(("127.0.0.1", 0))
        return [listener.getsockname()[1] for listener in listeners]
