"""A log that nobody reads costs its lines at most: neither leadership, nor answers, nor the agent's end."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import Node, Settings, record_of
from tests.support.lone import standalone_node
from tests.support.polling import until

pytestmark = pytest.mark.xdist_group("unread-log")


@pytest.fixture
def full(tmp_path: Path) -> Iterator[Path]:
    """A pipe that is full, and that nobody reads."""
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
    node.entrance = ("sh", "-c", f'exec "$@" 2>{pipe}', "sh")
    node.start(wait=False)
    node.entrance = ()
    until(node.answers, f"{node} answers")


def test_an_agent_whose_log_nobody_reads_leads_answers_and_hands_over(
    shared_tcp: LocalRedisServers, full: Path
) -> None:
    """Its standard error takes not one line, as on a terminal after Ctrl-S."""
    with standalone_node(Settings(shared_tcp.urls, elections={"unread": 100})) as node:
        start_logging_to(full, node)
        until(lambda: node.run("is-leader", "unread").code == 0, "it leads")
        # The first server need not be in the majority that elected it.
        until(lambda: record_of(shared_tcp, 0, "unread").get("state") == "held", "that server votes for it")
        before = record_of(shared_tcp, 0, "unread")
        until(lambda: record_of(shared_tcp, 0, "unread") != before, "it renews what it holds")
        assert node.run("is-leader", "unread").code == 0
        assert record_of(shared_tcp, 0, "unread")["term"] == before["term"]
        assert node.stop() == 0
        assert record_of(shared_tcp, 0, "unread")["state"] == "released"
