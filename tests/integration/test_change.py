"""The manual's procedure for changing the quorum of a running cluster, on real servers and agents."""

import signal
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime, timedelta

import pytest

from leader.demo.local_servers import LocalRedisServers
from leader.node.successor_waiter import SUCCESSOR_TIMEOUT_LEASES
from tests.support.agents import LEASE_S, Cluster, Node, Settings, quorum_of, short_directory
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
        too_early = "generation 3 may not begin yet: node c has run generation 2 for"
        until(lambda: too_early in wait_for_quorum_verdict(cluster), "the last node has registered again")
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


@pytest.mark.parametrize("followers_are_back", [False, True], ids=["followers restarting", "follower back"])
def test_leader_delays_its_quorum_reload_until_a_successor_is_ready(
    servers: LocalRedisServers, first: Settings, figures: Callable[[str], None], *, followers_are_back: bool
) -> None:
    """The successor has first observed the new servers for one lease, unless the leader's wait times out."""
    before = Settings(first.urls)
    # Heartbeats alone delay the leader by about one old lease, so the new lease must be clearly longer.
    old_lease, new_lease = timedelta(seconds=LEASE_S), timedelta(seconds=2 * LEASE_S)
    five = first_step(before, servers.urls[:5], f"{new_lease.seconds}s")
    with short_directory() as directory, Cluster(directory, before) as cluster:
        leader = cluster.settle()
        nodes, followers = cluster.nodes.values(), cluster.others(leader)
        with LeaderMonitor(nodes) as watch:
            for node in nodes:
                node.configure(five)
                watch.hands_over(node)
            for node in followers:
                node.signal(signal.SIGHUP)
            # A follower that has not yet handled its signal would rightly count as a ready successor.
            for node in followers:
                node.wait_for_log("agent re-executes")
            if followers_are_back:
                until(
                    lambda: any(entry["generation"] == 2 for entry in leader.status()["nodes"]),
                    "the leader sees a reloaded follower",
                )
            leader.signal(signal.SIGHUP)
            until(lambda: all(node.log().count("agent starts") == 2 for node in nodes), "all have reloaded")
            assert [node.status()["generation"] for node in nodes] == [2, 2, 2]
            cluster.wait_for_leader()
        earliest_reload = min(last_logged_at(node, "agent starts") for node in followers) + new_lease
        if not followers_are_back:
            # Slow restarts outlast the leader's timeout. That counts from when it last saw a follower, which
            # can be up to one lease before the follower stopped.
            stopped_at = min(last_logged_at(node, "agent re-executes") for node in followers)
            earliest_reload = min(earliest_reload, stopped_at + (SUCCESSOR_TIMEOUT_LEASES - 1) * old_lease)
        assert last_logged_at(leader, "agent re-executes") >= earliest_reload
    figures(f"without a leader for {watch.longest_gap_ns() / 1e6:.0f} ms")


@pytest.mark.timeout(180)  # six reloads in a row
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
