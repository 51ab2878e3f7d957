"""Status and log explain why a Redis server cannot vote, and the agent leads with the others."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import Node, Settings, quorum_of
from tests.support.lone import standalone_node
from tests.support.polling import until
from tests.support.ports import free_port

pytestmark = pytest.mark.xdist_group("bad-instances")


def problem_of(node: Node, index: int) -> str:
    """Wait for a server's problem and return it, checking that the node leads with the other two."""

    def named() -> str:
        said: str = list(node.problems().values())[index]
        return "" if "did not answer within" in said else said

    problem = until(named, "status names the problem")
    node.wait_for_log(problem)
    until(node.leads, f"{node} leads with the others")
    assert node.run("is-leader").code == 0
    # A request timeout replaces the problem for a moment.
    until(lambda: problem in " ".join(node.run("status").output.split()), "`leader status` shows the problem")
    return problem


@contextmanager
def node_with_third_server(quorum: LocalRedisServers, url: str, more: str = "") -> Iterator[Node]:
    """Run a node on two servers of the quorum and the server at `url`."""
    with standalone_node(Settings([*quorum.urls[:2], url], more=more)) as node:
        node.start()
        yield node


@pytest.fixture(scope="module")
def module_servers() -> Iterator[LocalRedisServers]:
    """Run three servers for this module alone."""
    with quorum_of(3, transport="tcp") as servers:
        yield servers


@pytest.fixture
def two_good(module_servers: LocalRedisServers) -> LocalRedisServers:
    """Return the servers, emptied. Tests use two of them as the healthy majority."""
    for index in range(3):
        module_servers.flush(index)
    return module_servers


@contextmanager
def server_with_options(*options: str) -> Iterator[LocalRedisServers]:
    """Run one server with these options."""
    with quorum_of(1, transport="tcp", options=options) as server:
        yield server


def test_redis_cluster_node_cannot_vote(two_good: LocalRedisServers) -> None:
    """It can lose writes in a failover."""
    bus = free_port()  # by default it is 10,000 above the server's own port, which may be too high
    with server_with_options("--cluster-enabled", "yes", "--cluster-port", str(bus)) as server:
        slots = [str(slot) for slot in range(16_384)]
        assert server.execute(0, "CLUSTER", "ADDSLOTS", *slots).startswith(b"+OK")
        with node_with_third_server(two_good, server.urls[0]) as node:
            problem = problem_of(node, 2)
    assert "is a node of a Redis Cluster" in problem
    assert "list an independent server instead" in problem


def test_server_with_allkeys_eviction_cannot_vote_until_reconfigured(two_good: LocalRedisServers) -> None:
    """The message names the policy and a remedy, which works."""
    options = ("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru")
    with server_with_options(*options) as server, node_with_third_server(two_good, server.urls[0]) as node:
        problem = problem_of(node, 2)
        assert "maxmemory-policy allkeys-lru" in problem
        assert "set maxmemory-policy noeviction" in problem
        assert server.execute(0, "CONFIG", "SET", "maxmemory-policy", "noeviction").startswith(b"+OK")
        until(lambda: not any(node.problems().values()), "the server votes again")


def test_wrong_password_is_reported_without_revealing_it(two_good: LocalRedisServers) -> None:
    """Neither the log nor the status contains the password."""
    with server_with_options("--requirepass", "right") as server:
        url = server.urls[0].replace("redis://", "redis://:hunter2@")
        with node_with_third_server(two_good, url) as node:
            problem = problem_of(node, 2)
            assert "hunter2" not in node.log()
            assert "hunter2" not in node.run("status", "--json").output
    assert "refuses the password of user default" in problem
    assert "correct username and password_file" in problem
