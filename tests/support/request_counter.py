"""A proxy for an agent's socket that counts the requests of `leader run`, which connects once for each."""

import selectors
import socket
import threading
from contextlib import suppress
from pathlib import Path
from typing import Self


class RequestCounter:
    """A context manager that forwards the connections to `path` in a thread."""

    def __init__(self, agent_socket: Path, name: str) -> None:
        self.path = agent_socket.with_name(f"{name}.sock")  # a service finds its lock relative to the socket
        self.count = 0
        self._agent_socket = agent_socket
        self._selector = selectors.DefaultSelector()
        self._listener = socket.socket(socket.AF_UNIX)
        self._stop_reader, self._stop_writer = socket.socketpair()
        self._thread = threading.Thread(target=self._forward)

    def __enter__(self) -> Self:
        self._listener.bind(str(self.path))
        self._listener.listen()
        for each in (self._listener, self._stop_reader):
            self._selector.register(each, selectors.EVENT_READ)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop_writer.close()
        self._thread.join()
        for key in list(self._selector.get_map().values()):
            self._close(key.fileobj)
        self._selector.close()
        self.path.unlink()

    def _forward(self) -> None:
        while True:
            # One event at a time, because handling it may close the socket of another.
            key, _ = self._selector.select()[0]
            if key.fileobj is self._stop_reader:
                return
            if key.fileobj is self._listener:
                self._accept()
            else:
                self._copy(key.fileobj, key.data)

    def _accept(self) -> None:
        client, agent = self._listener.accept()[0], socket.socket(socket.AF_UNIX)
        self.count += 1
        self._selector.register(client, selectors.EVENT_READ, agent)
        self._selector.register(agent, selectors.EVENT_READ, client)
        agent.connect(str(self._agent_socket))

    def _copy(self, source: socket.socket, destination: socket.socket) -> None:
        with suppress(ConnectionError):
            if chunk := source.recv(65_536):
                destination.sendall(chunk)
                return
        self._close(source)
        self._close(destination)

    def _close(self, connection: socket.socket) -> None:
        self._selector.unregister(connection)
        connection.close()
