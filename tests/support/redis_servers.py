"""The demo's local Redis servers, with what only tests need: TCP, further options and snapshots."""

import socket
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Literal

from leader.admin.demo.local_servers import LocalRedisServers, RedisProcess

SocketKind = Literal["unix", "tcp"]


class RedisServers(LocalRedisServers):
    """`options` are further command-line arguments. Pass `save=True` to allow snapshots with `save_now`."""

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
        super().__init__(directory, count if transport == "unix" else 0, program)
        self._saves = save
        if transport == "tcp":
            ports = enumerate(_free_ports(count), start=1)
            self._servers = [_TcpRedisProcess(directory / str(number), port) for number, port in ports]
        for server in self._servers:
            server.options += tuple(options)

    def restart(self, index: int, *, keep_data: bool) -> None:
        """Kill one server and start it again, from its last snapshot if `keep_data` is set."""
        self.kill(index)
        if not keep_data:
            for snapshot in self._servers[index].directory.glob("*.rdb"):
                snapshot.unlink()
        super().restart(index)

    def save_now(self, index: int) -> None:
        """Save one server's data to disk, so that `restart(keep_data=True)` can restore it."""
        assert self._saves, "these servers keep nothing: RedisServers(…, save=True)"
        self.execute(index, "SAVE")

    def execute(self, index: int, *command: str) -> bytes:
        """Send a command to one server and return the start of its raw reply, or raise `OSError`."""
        return self._servers[index].execute(command)


class _TcpRedisProcess(RedisProcess):
    """A server on a loopback port, instead of a Unix socket."""

    def __init__(self, directory: Path, port: int) -> None:
        self._port = port
        super().__init__(directory)

    def _endpoint(self) -> tuple[tuple[str, int], str, tuple[str, ...]]:
        options = "--port", str(self._port), "--bind", "127.0.0.1"
        return ("127.0.0.1", self._port), f"redis://127.0.0.1:{self._port}/0", options


def _free_ports(count: int) -> list[int]:
    """Find `count` distinct ports that are currently unused."""
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.socket()) for _ in range(count)]
        for listener in listeners:
            listener.bind(("127.0.0.1", 0))
        return [listener.getsockname()[1] for listener in listeners]
