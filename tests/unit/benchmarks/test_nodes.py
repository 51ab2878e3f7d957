"""The agents that benchmarks observe."""

import socket
from pathlib import Path

import pytest

from tests.benchmarks.nodes import Cluster, Node


def test_the_stream_of_an_agent_that_has_ended_is_read_once(tmp_path: Path) -> None:
    """It could be read for ever; whoever observes at real-time priority would keep a core from the others."""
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
