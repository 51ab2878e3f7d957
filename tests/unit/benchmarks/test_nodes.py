"""The agents that benchmarks observe."""

import socket
from pathlib import Path

import pytest

from tests.benchmarks.nodes import Cluster, Node


def test_event_stream_of_exited_agent_is_unregistered(tmp_path: Path) -> None:
    """Otherwise it stays readable, and an observer at real-time priority would monopolize a core."""
    cluster = Cluster(tmp_path, [], "2s")
    ours, theirs = socket.socketpair()
    node = cluster.nodes["a"] = Node("a", tmp_path, tmp_path, tmp_path, stream=ours)
    cluster.selector.register(ours, 1, node)
    theirs.sendall(b'{"event": "lost"}\n')
    theirs.close()
    with pytest.raises(TimeoutError):
        cluster.next_gain(0.01)
    assert node.stream is None
    assert not cluster.selector.get_map()
    cluster.stop()
