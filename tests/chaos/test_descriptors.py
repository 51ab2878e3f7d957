"""The descriptor count behind the leak check."""

import gc
import os
import socket

from tests.chaos.descriptors import count_descriptors


def test_descriptor_count_ignores_reconnects_but_shows_leaks() -> None:
    """Connections count only beyond the expected number; files and unconnected sockets always count."""
    gc.collect()  # otherwise a collection could close earlier tests' files between two counts
    pid = os.getpid()
    with socket.create_server(("127.0.0.1", 0)) as server:
        expected = 1000
        count = count_descriptors(pid, expected)
        with socket.create_connection(server.getsockname()):
            assert count_descriptors(pid, expected) == count
            connected = count_descriptors(pid, 1)
            with socket.create_connection(server.getsockname()):
                assert count_descriptors(pid, 1) == connected + 1
        with socket.socket():
            assert count_descriptors(pid, expected) == count + 1
