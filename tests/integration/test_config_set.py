"""`leader config set` and `check` on real agents. tests/packaging covers ssh and systemd."""

import socket
from collections.abc import Iterator

import pytest

from tests.support.agents import Cluster, quorum_of, short_directory
from tests.support.node import Node, ProcessResult, Settings
from tests.support.polling import until

pytestmark = pytest.mark.xdist_group("config-set")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run two agents. Each test leaves them able to reload."""
    with (
        quorum_of(1) as servers,
        short_directory() as directory,
        Cluster(directory, Settings(servers.urls), "ab") as cluster,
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


def elections(node: Node) -> set[str]:
    """Return the names of the running agent's elections."""
    return {view["election"] for view in node.status()["elections"]}


def test_setting_is_in_effect_when_the_command_returns(cluster: Cluster) -> None:
    """The alert command gets its variables, and is not shown."""
    node, received = cluster.nodes["a"], cluster.directory / "received"
    output = assert_reloads(node, "set", "jobs.on_trouble", f'echo "$LEADER_SUMMARY" SECRET >> {received}')
    assert "SECRET" not in output
    assert node.run("config", "test-alert").code == 0
    assert "test" in received.read_text().lower()
    assert_reloads(node, "unset", "jobs.on_trouble")
    assert "no [jobs] on_trouble" in node.run("config", "test-alert").stderr


def test_election_is_added_and_removed_beside_the_default_one(cluster: Cluster) -> None:
    """The file names no election at first."""
    node = cluster.nodes["a"]
    assert_reloads(node, "set", "elections.reports.priority", "200")
    assert elections(node) == {"default", "reports"}
    assert_reloads(node, "unset", "elections.reports")
    assert elections(node) == {"default"}


def test_leader_that_becomes_an_observer_hands_over_first(cluster: Cluster) -> None:
    """This reload is postponed until there is a successor. Later settings reload the observer as usual."""
    node = cluster.wait_for_leader()
    assert_reloads(node, "set", "node.observer", "true")
    assert not node.leads()
    cluster.wait_for_leader(other_than=node)
    assert_reloads(node, "unset", "node.observer")


def test_refused_reload_restores_the_file(cluster: Cluster) -> None:
    """Only the agent can find out that the port is in use."""
    node = cluster.nodes["b"]
    before = node.config.read_bytes()
    with socket.create_server(("127.0.0.1", 0)) as occupied:
        result = config(node, "set", "api.listen", f"127.0.0.1:{occupied.getsockname()[1]}")
    assert (result.code, "cannot listen" in result.stderr, "restored" in result.stderr) == (1, True, True)
    assert node.config.read_bytes() == before
    until(node.answers, "the agent still responds")


def test_pending_edit_of_the_cluster_name_blocks_the_change(cluster: Cluster) -> None:
    """The reload would move this node to another cluster, where it would lead too."""
    node = cluster.nodes["b"]
    before = node.config.read_text()
    edited = before.replace('cluster = "test"', 'cluster = "other"')
    node.config.write_text(edited)
    try:
        result = config(node, "set", "jobs.users", "root")
        assert (result.code, "undo that edit" in result.stderr) == (1, True), result
        assert node.config.read_text() == edited
    finally:
        node.config.write_text(before)


def test_check_exits_78_if_the_health_check_of_a_healthy_node_cannot_start(cluster: Cluster) -> None:
    """Once the node is unhealthy, the same file gets only a warning, so that it can still be reloaded."""
    node = cluster.nodes["b"]
    before = node.config.read_text()
    until(lambda: not node.status()["unfit"], "the node is healthy")
    missing = cluster.directory / "missing-check"
    node.config.write_text(f'{before}\n[fitness]\ncommand = ["{missing}"]\ninterval = "200ms"\n')
    try:
        result = config(node, "check")
        assert (result.code, "fitness.command cannot start" in result.stderr) == (78, True), result
        node.reload()  # a plain SIGHUP is not checked
        until(lambda: node.status()["unfit"], "the node is unhealthy")
        result = config(node, "check")
        assert (result.code, "warning: fitness.command cannot start" in result.output) == (0, True), result
    finally:
        node.config.write_text(before)
        node.reload()
