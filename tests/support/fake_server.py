"""A fake server that replaces an agent or a Redis server on a Unix socket."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def fake_unix_server(path: Path, answer: bytes | Callable[[socket.socket], None]) -> Iterator[None]:
    """Serve each connection with fixed bytes or a handler, then close it."""
    listening = socket.socket(socket.AF_UNIX)
    listening.bind(str(path))
    listening.listen()

    def serve() -> None:
        while True:
            try:
                connection = listening.accept()[0]
            except OSError:
                return
            with connection:
                if callable(answer):
                    answer(connection)
                    continue
                connection.recv(4096)
                connection.sendall(answer)

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield
    finally:
        listening.shutdown(socket.SHUT_RDWR)
        thread.join()
        listening.close()
