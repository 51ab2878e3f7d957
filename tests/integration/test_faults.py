"""Agents and servers on a network that drops, delays, fragments and cuts traffic.

A fault at a minority of the servers keeps the leader and term. At a majority, the leadership ends in time
and returns later. All nodes are polled throughout, to check that two never lead at once.
"""

from collections.abc import Callable, Iterator

import pytest

from leader.base.clock import now_ns
from leader.demo.local_servers import LocalRedisServers
from tests.faults.proxy import Fault
from tests.faults.wall import ProxyGroup, wall
from tests.support.agents import (
    HEARTBEAT_S,
    LEASE_S,
    LEASE_VALIDITY_S,
    Cluster,
    Settings,
    quorum_of,
    short_directory,
    term_of,
)
from tests.support.polling import NS_PER_S, always, until
from tests.support.watch import LeaderMonitor

pytestmark = [pytest.mark.xdist_group("faults"), pytest.mark.needs("unshare")]  # SO_PEERCRED: on Linux

FaultInjector = Callable[[ProxyGroup, tuple[int, ...]], None]


def fault(kind: Fault) -> FaultInjector:
    """Return a function that injects this fault into the given proxies."""
    return lambda proxies, indices: proxies.misbehave(kind, *indices)


PERSISTENT_FAULTS: dict[str, FaultInjector] = {
    "requests lost": fault(Fault.SWALLOW_REQUESTS),
    "replies lost": fault(Fault.SWALLOW_REPLIES),
    "all lost": fault(Fault.SWALLOW_ALL),
    "refused": fault(Fault.REFUSE),
    "trickled": fault(Fault.TRICKLE),
    "delayed beyond the timeout": lambda proxies, indices: proxies.delay(LEASE_S / 2, *indices),
}
"""A server cannot vote while it has one of these faults."""

TRANSIENT_FAULTS: dict[str, FaultInjector] = {
    "cut": lambda proxies, indices: proxies.cut(*indices),
    "half open": lambda proxies, indices: proxies.lose_connections(*indices),
    "dribbled": fault(Fault.DRIBBLE),
    "delayed within the timeout": lambda proxies, indices: proxies.delay(LEASE_S / 100, *indices),
}
"""A server still votes with these faults, at the latest after the agent has reconnected."""


@pytest.fixture(scope="module")
def proxies(quorum: LocalRedisServers) -> Iterator[ProxyGroup]:
    """Run a proxy for each server, on Unix sockets so that it can identify each agent."""
    with short_directory() as directory, wall(quorum.urls, directory) as proxies:
        yield proxies


@pytest.fixture(scope="module")
def proxied_cluster(proxies: ProxyGroup) -> Iterator[Cluster]:
    """Run three agents that reach the servers through the proxies."""
    with short_directory() as directory, Cluster(directory, Settings(proxies.urls)) as cluster:
        yield cluster


@pytest.fixture
def cluster(proxied_cluster: Cluster, proxies: ProxyGroup) -> Cluster:
    """Return the agents once the network is repaired and they have settled."""
    proxies.mend()
    proxied_cluster.settle()
    return proxied_cluster


@pytest.mark.parametrize("inject", PERSISTENT_FAULTS.values(), ids=PERSISTENT_FAULTS.keys())
def test_network_fault_at_a_minority_keeps_the_leadership(
    cluster: Cluster, proxies: ProxyGroup, inject: FaultInjector
) -> None:
    """One server does not vote for a whole lease, and the leader and term stay without a gap."""
    leader = cluster.settle()
    term = term_of(leader)
    with LeaderMonitor(cluster.nodes.values()) as watch:
        inject(proxies, (0,))
        until(lambda: next(iter(leader.problems().values())), "the server's problem is reported")
        always(leader.leads, f"{leader} leads", LEASE_S)
    assert watch.leaders() == [leader.name]
    assert term_of(leader) == term


@pytest.mark.parametrize("inject", PERSISTENT_FAULTS.values(), ids=PERSISTENT_FAULTS.keys())
def test_network_fault_at_a_majority_ends_the_leadership_within_the_lease(
    cluster: Cluster, proxies: ProxyGroup, inject: FaultInjector
) -> None:
    """There is a leader again once the network is repaired."""
    leader = cluster.settle()
    term = term_of(leader)
    with LeaderMonitor(cluster.nodes.values()) as watch:
        until(lambda: watch.claims, "the leader confirms its leadership")
        begun_at = now_ns()
        inject(proxies, (0, 1))
        until(leader.denies_leadership, f"{leader} gives up")
        assert (
            max(claim.until for claim in watch.claims) - begun_at
        ) / NS_PER_S <= LEASE_VALIDITY_S + LEASE_S / 2
        always(lambda: cluster.leader() is None, "nobody leads", HEARTBEAT_S)
        proxies.mend()
        successor = cluster.wait_for_leader()
        until(lambda: watch.claims[-1].since > begun_at, f"the monitor has seen {successor}")
    assert term_of(cluster.settle()) > term


@pytest.mark.parametrize("inject", TRANSIENT_FAULTS.values(), ids=TRANSIENT_FAULTS.keys())
def test_transient_network_fault_at_all_servers_keeps_the_leadership(
    cluster: Cluster, proxies: ProxyGroup, inject: FaultInjector
) -> None:
    """Closed or hung connections are reopened in time, and slow replies are awaited."""
    leader = cluster.settle()
    term = term_of(leader)
    with LeaderMonitor(cluster.nodes.values()) as watch:
        inject(proxies, (0, 1, 2))
        always(leader.leads, f"{leader} leads", LEASE_S)
    assert watch.leaders() == [leader.name]
    assert term_of(leader) == term


@pytest.mark.parametrize(
    "kind", [Fault.SWALLOW_REQUESTS, Fault.SWALLOW_REPLIES, Fault.SWALLOW_ALL], ids=lambda kind: kind.name
)
def test_partitioned_leader_stops_before_its_successor_starts(
    cluster: Cluster, proxies: ProxyGroup, kind: Fault
) -> None:
    """Only the leader loses the servers, in one direction or both.

    The old one's late requests and replies change nothing when the network is back.
    """
    leader = cluster.settle()
    with LeaderMonitor(cluster.nodes.values()) as watch:
        until(lambda: watch.claims, "the leader confirms its leadership")
        proxies.misbehave(kind, 0, 1, 2, pid=leader.pid)
        if kind is Fault.SWALLOW_REPLIES:
            # Its renewals arrive and block other nodes, but it gets no confirmation and must stop.
            until(leader.denies_leadership, f"{leader} gives up")
        successor = cluster.wait_for_leader(other_than=leader)
        until(lambda: watch.claims[-1].node == successor.name, "the monitor has seen the successor")
        proxies.mend()
        until(lambda: (a := leader.leadership()) and a.holder == successor.name, f"{leader} knows who leads")
        always(successor.leads, f"{successor} leads", LEASE_S)
    assert watch.leaders() == [leader.name, successor.name]


def test_partitioned_follower_does_not_disturb_the_leader(cluster: Cluster, proxies: ProxyGroup) -> None:
    """It claims nothing, neither during the partition nor afterwards."""
    leader = cluster.settle()
    term = term_of(leader)
    follower = cluster.others(leader)[0]
    with LeaderMonitor(cluster.nodes.values()) as watch:
        proxies.misbehave(Fault.SWALLOW_ALL, 0, 1, 2, pid=follower.pid)
        until(lambda: follower.status()["tolerates"] == -1, f"{follower} sees no majority")
        assert follower.run("is-leader").code == 1
        proxies.mend()
        until(lambda: follower.status()["tolerates"] == 1, f"{follower} sees all instances")
        always(leader.leads, f"{leader} leads", LEASE_S)
    assert watch.leaders() == [leader.name]
    assert term_of(leader) == term


def test_leadership_survives_network_faults_over_tcp() -> None:
    """One server's replies arrive byte by byte, and another's are dropped."""
    with (
        short_directory() as directory,
        quorum_of(3, transport="tcp") as servers,
        wall(servers.urls) as proxies,
        Cluster(directory, Settings(proxies.urls), "a") as cluster,
    ):
        leader = cluster.settle()
        term = term_of(leader)
        proxies.misbehave(Fault.DRIBBLE, 0)
        proxies.misbehave(Fault.SWALLOW_REPLIES, 1)
        until(lambda: list(leader.problems().values())[1], "the server's problem is reported")
        always(leader.leads, f"{leader} leads", LEASE_S)
        assert term_of(leader) == term
