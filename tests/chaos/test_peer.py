"""The Redlock agent used for comparison elects a leader, renews its lock and fails over.

These tests use real servers, without the chaos lab.
"""

import sys
import time
from collections.abc import Iterator

import pytest

from leader.base.clock import now_ns
from tests.chaos.history import read_json_lines
from tests.chaos.peer_lock import KEY
from tests.chaos.systems import REDLOCK
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.polling import NS_PER_S, POLL_S, until
from tests.support.redis_servers import RedisServers

LEASE_S = 1


class PeerNode(Node):
    """A node with a Redlock agent."""

    def command(self, *arguments: str) -> list[str]:
        """Return the agent's command, which takes the same arguments as `leader agent`."""
        return [*self.command_prefix, sys.executable, "-m", *REDLOCK.program, *arguments]


class RedlockCluster(Cluster):
    """A cluster of Redlock agents."""

    def _nodes_see_each_other(self) -> bool:
        return True  # Redlock has no membership, so there is no discovery to wait for


@pytest.fixture
def quorum() -> Iterator[RedisServers]:
    """Run three Redis servers."""
    with quorum_of() as servers:
        yield servers


@pytest.fixture
def peers(quorum: RedisServers) -> Iterator[Cluster]:
    """Run three Redlock agents."""
    with short_directory() as directory:
        cluster = RedlockCluster(directory, Settings(quorum.urls, f"{LEASE_S}s"), names="")
        for name in "abc":
            cluster.nodes[name] = PeerNode(name, directory, cluster.settings, cluster.group)
        with cluster:
            yield cluster


def own_term(node: Node) -> int:
    """Return the term of this node's leadership, or 0 if it does not lead."""
    answer = node.leadership()
    return answer.term if answer and answer.leader else 0


def wait_for_leadership(peers: Cluster) -> tuple[Node, int]:
    """Return the leader and its term from one response, since a stall can move the lock between two."""

    def leadership() -> tuple[Node, int]:
        return next((node, term) for node in peers.nodes.values() if (term := own_term(node)))

    return until(leadership, "a node leads")


def leads_beyond_its_lease(peers: Cluster) -> bool:
    """Return whether one leadership lasts for two leases. A loaded machine may end it earlier."""
    node = peers.wait_for_leader()
    term, begin = own_term(node), now_ns()
    while term and own_term(node) == term:
        if now_ns() - begin > 2 * LEASE_S * NS_PER_S:
            return True
        time.sleep(POLL_S)
    return False


def test_redlock_is_renewed_beyond_its_lease(peers: Cluster) -> None:
    """One leadership lasts for two leases."""
    until(lambda: leads_beyond_its_lease(peers), "a Redlock is extended")


def test_redlock_fails_over_after_leader_is_killed(peers: Cluster) -> None:
    """The dead node's lock expires, and another node acquires it."""
    first, term = wait_for_leadership(peers)
    first.kill()
    others = peers.others(first)
    until(lambda: any(own_term(node) > term for node in others), "another node leads")


def leader_releases_on_stop(peers: Cluster) -> bool:
    """Stop the leader, and return whether it recorded a release. If it did not, restart it."""
    node = peers.wait_for_leader()
    term = own_term(node)
    assert node.stop() == 0
    released = [line["term"] for line in read_json_lines(node.directory / "releases")]
    if term in released:
        return True
    node.start()
    return False


def test_redlock_is_released_on_sigterm(peers: Cluster) -> None:
    """The release is recorded, so that the checker allows an immediate successor."""
    until(lambda: leader_releases_on_stop(peers), "a stopped leader releases its lock")


def test_redlock_agent_notices_lost_lock(peers: Cluster, quorum: RedisServers) -> None:
    """No node leads while another client owns the keys."""
    first, term = wait_for_leadership(peers)
    for index in range(len(quorum.urls)):
        quorum.execute(index, "SET", f"redlock:{KEY}", "somebody else's", "PX", "60000")
    until(lambda: own_term(first) != term, "the leadership ends")
    until(lambda: peers.leader() is None, "nobody leads")
