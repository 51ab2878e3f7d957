"""A blocked log can lose lines, but affects neither leadership, nor the API, nor shutdown."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.integration.long_leases import seed_released_lease
from tests.support.agents import Node, Settings, record_of
from tests.support.lone import standalone_node
from tests.support.polling import until
from tests.support.redis_servers import RedisServers

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("unread-log")]


@pytest.fixture
def full_pipe(tmp_path: Path) -> Iterator[Path]:
    """Provide a full pipe that is never read."""
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    descriptor = os.open(pipe, os.O_RDWR | os.O_NONBLOCK)
    with suppress(BlockingIOError):
        while True:
            os.write(descriptor, b"\n")
    yield pipe
    os.close(descriptor)


def start_logging_to(pipe: Path, node: Node) -> None:
    """Start the agent with this as its standard error."""
    node.command_prefix = ("sh", "-c", f'exec "$@" 2>{pipe}', "sh")
    node.start(wait=False)
    node.command_prefix = ()
    until(node.answers, f"{node} answers")


def test_agent_with_blocked_stderr_leads_responds_and_releases(
    shared_tcp: RedisServers, full_pipe: Path
) -> None:
    """Its standard error accepts nothing, like a terminal after Ctrl-S."""
    seed_released_lease(shared_tcp)
    with standalone_node(Settings(shared_tcp.urls, "6s")) as node:
        start_logging_to(full_pipe, node)
        until(lambda: node.run("is-leader").code == 0, "the node leads")
        # The first server need not be in the majority that elected it.
        until(lambda: record_of(shared_tcp, 0).get("state") == "held", "that server votes for it")
        before = record_of(shared_tcp, 0)
        until(lambda: record_of(shared_tcp, 0) != before, "the lease is renewed")
        assert node.run("is-leader").code == 0
        assert record_of(shared_tcp, 0)["term"] == before["term"]
        assert node.stop() == 0
        until(lambda: record_of(shared_tcp, 0)["state"] == "released", "the lease is released")
