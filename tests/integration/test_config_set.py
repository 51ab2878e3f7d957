"""`leader config set` with a real re-execution and a real port. `virtual/test_config_set.py` has the rest."""

import socket
from collections.abc import Iterator

import pytest

from tests.support.agents import Cluster, quorum_of, short_directory
from tests.support.node import Node, ProcessResult, Settings
from tests.support.polling import until

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("config-set")]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run one agent. Each test leaves it able to reload."""
    with (
        quorum_of(1) as servers,
        short_directory() as directory,
        Cluster(directory, Settings(servers.urls), "a") as cluster,
    ):
        yield cluster


def config(node: Node, *arguments: str) -> ProcessResult:
    """Run `leader config` with the node's file."""
    return node.run("config", *arguments, "--config", str(node.config), within_s=120)


def assert_reloads(node: Node, *arguments: str) -> str:
    """Run a command that must reload the agent, and return its output."""
    result = config(node, *arguments)
    assert (result.code, "the agent has reloaded" in result.output) == (0, True), result
    return result.output


def test_setting_is_in_effect_when_the_command_returns(cluster: Cluster) -> None:
    """The alert command gets its variables, and is not shown."""
    node, received = cluster.nodes["a"], cluster.directory / "received"
    output = assert_reloads(node, "set", "jobs.on_trouble", f'echo "$LEADER_SUMMARY" SECRET >> {received}')
    assert "SECRET" not in output
    assert node.run("config", "test-alert").code == 0
    assert "test" in received.read_text().lower()
    assert_reloads(node, "unset", "jobs.on_trouble")
    assert "no [jobs] on_trouble" in node.run("config", "test-alert").stderr


def test_refused_reload_restores_the_file(cluster: Cluster) -> None:
    """Only the agent can find out that the port is in use."""
    node = cluster.nodes["a"]
    before = node.config.read_bytes()
    with socket.create_server(("127.0.0.1", 0)) as occupied:
        result = config(node, "set", "api.listen", f"127.0.0.1:{occupied.getsockname()[1]}")
    assert (result.code, "cannot listen" in result.stderr, "restored" in result.stderr) == (1, True, True)
    assert node.config.read_bytes() == before
    until(node.answers, "the agent still responds")
