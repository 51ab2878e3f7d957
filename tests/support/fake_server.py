"""Fake servers that replace an agent or a Redis server on a Unix socket."""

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


@contextmanager
def canned_response(path: Path, *parts: bytes, stays: bool = False) -> Iterator[None]:
    """Send these parts to one client, for which the block's end waits. With `stays`, hang up only then."""
    block_has_ended = threading.Event()

    def serve() -> None:
        with listening.accept()[0] as client:
            client.recv(65536)
            for part in parts:
                client.sendall(part)
            if stays:
                block_has_ended.wait()

    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(path))
        listening.listen()
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        try:
            yield
        finally:
            block_has_ended.set()
        thread.join()
