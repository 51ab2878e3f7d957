"""The manual's procedure for changing the quorum of a running cluster, on real servers and agents."""

import signal
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.polling import until
from tests.support.watch import LeaderMonitor

pytestmark = pytest.mark.xdist_group("change")
LEASE = "1s"


def first_step(settings: Settings, urls: Sequence[str], lease: str = LEASE) -> Settings:
    """Return the settings that begin a change to these servers and this lease."""
    return Settings(urls, lease, generation=settings.generation + 1, previous=settings)


def last_step(settings: Settings) -> Settings:
    """Return the settings that complete the change."""
    return replace(settings, generation=settings.generation + 1, previous=None)


@pytest.fixture(scope="module")
def servers() -> Iterator[LocalRedisServers]:
    """Run seven servers, of which each quorum uses some."""
    with quorum_of(7, transport="tcp") as servers:
        yield servers


@pytest.fixture
def first(servers: LocalRedisServers) -> Settings:
    """Empty the servers, and return the settings before any change."""
    servers.start()
    for index in range(7):
        servers.execute(index, "FLUSHALL")
    return Settings(servers.urls[:3], LEASE)


@pytest.fixture
def cluster(first: Settings) -> Iterator[Cluster]:
    """Run three agents with the initial settings, one of which leads."""
    with short_directory() as directory, Cluster(directory, first) as cluster:
        cluster.settle()
        yield cluster


def apply_step(cluster: Cluster, step: Settings, watch: LeaderMonitor) -> None:
    """Reload every node with these settings, one after the other."""
    for node in cluster.nodes.values():
        node.configure(step)
        watch.hands_over(node)
        node.reload()
        until(lambda node=node: node.status()["generation"] == step.generation, f"{node} runs the step")
        cluster.wait_for_leader()


def wait_for_quorum_verdict(cluster: Cluster) -> str:
    """Return the last line of `leader quorum`, once at most a waiting period blocks the next step."""
    node = next(iter(cluster.nodes.values()))

    def last_line() -> str | None:
        line = node.run("quorum", "--config", str(node.config)).output.splitlines()[-1]
        is_waiting = "store generation" in line or "runs generation" in line.partition(" only")[0]
        return None if is_waiting and " only" not in line else line

    return until(last_line, "a leader has renewed, and every node runs the step")


@pytest.mark.timeout(180)  # twelve reloads in a row, each with a full interpreter start
def test_quorum_grows_to_five_servers_and_replaces_a_dead_one(
    cluster: Cluster, servers: LocalRedisServers, first: Settings, figures: Callable[[str], None]
) -> None:
    """There are never two leaders, and there is a leader again after each node's reload."""
    five = first_step(first, servers.urls[:5])
    with LeaderMonitor(cluster.nodes.values()) as watch:
        apply_step(cluster, five, watch)
        assert "generation 3 may not begin yet: node c has run generation 2 for" in wait_for_quorum_verdict(
            cluster
        )
        apply_step(cluster, last_step(five), watch)
        assert wait_for_quorum_verdict(cluster) == "generation 4 may begin"
        servers.kill(0)
        replaced = first_step(last_step(five), servers.urls[1:6])
        apply_step(cluster, replaced, watch)
        wait_for_quorum_verdict(cluster)
        apply_step(cluster, last_step(replaced), watch)
        assert wait_for_quorum_verdict(cluster) == "generation 6 may begin"
        leader = cluster.wait_for_leader()
        until(lambda: leader.status()["tolerates"] == 2, "the reloaded leader has reached all five servers")
        status = leader.status()
        assert (len(status["instances"]), status["changes"]) == (5, "")
    figures(f"the longest time without a leader over 12 reloads: {watch.longest_gap_ns() / 1e6:.0f} ms")


def last_logged_at(node: Node, words: str) -> datetime:
    """Return when the node last logged this text."""
    return max(datetime.fromisoformat(line.split()[0]) for line in node.log().splitlines() if words in line)


@pytest.mark.parametrize("apart_leases", [0, 1.3])
def test_leader_delays_its_quorum_reload_until_a_successor_is_ready(
    cluster: Cluster,
    servers: LocalRedisServers,
    first: Settings,
    figures: Callable[[str], None],
    apart_leases: float,
) -> None:
    """At any pace of reloads, the successor has first observed the new servers for one lease."""
    five = first_step(first, servers.urls[:5])
    leader = cluster.settle()
    others = cluster.others(leader)
    with LeaderMonitor(cluster.nodes.values()) as watch:
        for node in (*others, leader):
            node.configure(five)
            watch.hands_over(node)
            node.signal(signal.SIGHUP)
            time.sleep(apart_leases)
        until(
            lambda: all(node.status()["generation"] == 2 for node in cluster.nodes.values()),
            "all nodes run the new generation",
        )
        cluster.wait_for_leader()
    nodes = cluster.nodes.values()
    last = max(last_logged_at(node, "agent re-executes") for node in nodes)  # of whoever led by then
    assert last - min(last_logged_at(node, "agent starts") for node in nodes) >= timedelta(seconds=1)
    figures(f"without a leader for {watch.longest_gap_ns() / 1e6:.0f} ms")


def test_quorum_moves_to_new_servers_with_a_different_lease(
    cluster: Cluster, servers: LocalRedisServers, first: Settings
) -> None:
    """During the change both lists vote and the shorter lease applies. Then the old servers can go."""
    moved = first_step(first, servers.urls[3:6], "2s")
    with LeaderMonitor(cluster.nodes.values()) as watch:
        apply_step(cluster, moved, watch)
        status = cluster.wait_for_leader().status()
        assert (len(status["instances"]), status["lease_ms"], status["generation"]) == (6, 1000, 2)
        assert "lease 1s to 2s" in status["changes"]
        wait_for_quorum_verdict(cluster)
        apply_step(cluster, last_step(moved), watch)
        for index in range(3):
            servers.kill(index)
        leader = cluster.wait_for_leader()
        until(lambda: leader.status()["tolerates"] == 1, "the reloaded leader has reached all three servers")
        status = leader.status()
        assert (len(status["instances"]), status["lease_ms"]) == (3, 2000)


def test_node_that_missed_a_quorum_change_is_refused_and_named(cluster: Cluster, first: Settings) -> None:
    """It reports why it cannot lead, and does not disturb the leader."""
    late = cluster.nodes["c"]
    late.stop()
    cluster.remove(late)
    lease = first_step(first, first.urls, "2s")
    with LeaderMonitor(cluster.nodes.values()) as watch:
        apply_step(cluster, lease, watch)
        wait_for_quorum_verdict(cluster)
        apply_step(cluster, last_step(lease), watch)
        leader = cluster.wait_for_leader()
        with cluster.added("c", first) as node:
            node.start()
            until(
                lambda: "different server list, lease or generation" in node.reason(), "the node is refused"
            )
            line = leader.run("quorum", "--config", str(leader.config)).output.splitlines()[-1]
            assert line.startswith("generation 4 may not begin yet: node c runs generation 1")
            assert leader.leads()
