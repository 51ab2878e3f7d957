"""A standalone node, and a check for one-line error messages."""

from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.agents import Cluster, Node, ProcessResult, Settings, short_directory


@contextmanager
def standalone_node(settings: Settings) -> Iterator[Node]:
    """Yield a standalone node without starting its agent."""
    with short_directory() as directory:
        cluster = Cluster(directory, settings, "a")
        try:
            yield cluster.nodes["a"]
        finally:
            cluster.__exit__()


def only_error_line(ended: ProcessResult) -> str:
    """Return a command's only error message, ignoring the agent's log lines."""
    lines = [line for line in ended.stderr.splitlines() if line.startswith("leader")]
    assert len(lines) == 1, ended.stderr
    assert "Traceback" not in ended.stderr
    return lines[0]
