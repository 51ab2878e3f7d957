"""Agents and servers on a network that drops, delays, fragments and cuts traffic.

A lasting fault at a minority of the servers, or a transient one at all of them, keeps the leader and term.
A leader that loses the majority stops. All nodes are polled throughout, to check that two never lead at once.
"""

from collections.abc import Callable, Iterator

import pytest

from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from tests.faults.proxy import Fault
from tests.faults.wall import ProxyGroup, wall
from tests.support.agents import (
    LEASE_S,
    LEASE_VALIDITY_S,
    Cluster,
    Settings,
    quorum_of,
    short_directory,
    term_of,
)
from tests.support.polling import always, until
from tests.support.redis_servers import RedisServers
from tests.support.watch import LeaderMonitor

pytestmark = [
    pytest.mark.stage("timing"),
    pytest.mark.xdist_group("faults"),
    pytest.mark.needs("unshare"),
]  # SO_PEERCRED: on Linux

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
def proxies(quorum: RedisServers) -> Iterator[ProxyGroup]:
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


@pytest.mark.parametrize("name", PERSISTENT_FAULTS | TRANSIENT_FAULTS)
def test_lasting_fault_at_one_server_or_transient_fault_at_all_keeps_the_leadership(cluster, proxies, name):
    """Closed or hung connections are reopened in time, and slow replies are awaited."""
    leader = cluster.settle()
    term = term_of(leader)
    with LeaderMonitor(cluster.nodes.values()) as watch:
        if name in PERSISTENT_FAULTS:
            PERSISTENT_FAULTS[name](proxies, (0,))
            until(lambda: next(iter(leader.problems().values())), "the server's problem is reported")
        else:
            TRANSIENT_FAULTS[name](proxies, (0, 1, 2))
        always(leader.leads, f"{leader} leads", LEASE_S)
    assert watch.leaders() == [leader.name]
    assert term_of(leader) == term


@pytest.mark.parametrize("name", PERSISTENT_FAULTS)
def test_lasting_fault_at_a_majority_ends_the_leadership_within_the_lease(cluster, proxies, name):
    """A new term begins once the network is repaired."""
    leader = cluster.settle()
    term = term_of(leader)
    with LeaderMonitor(cluster.nodes.values()) as watch:
        until(lambda: watch.claims, "the leader confirms its leadership")
        fault_at = now_ns()
        PERSISTENT_FAULTS[name](proxies, (0, 1))
        until(leader.denies_leadership, f"{leader} gives up")
        assert (
            max(claim.until for claim in watch.claims) - fault_at
        ) / SECOND_NS <= LEASE_VALIDITY_S + LEASE_S / 2
        always(lambda: cluster.leader() is None, "nobody leads", LEASE_S / 3)
        proxies.mend()
        assert term_of(cluster.settle()) > term


@pytest.mark.parametrize("kind", [Fault.SWALLOW_REQUESTS, Fault.SWALLOW_REPLIES, Fault.SWALLOW_ALL])
def test_partitioned_leader_stops_before_its_successor_starts(cluster, proxies, kind):
    """Only the leader loses the servers, in one direction or both. Its return changes nothing."""
    leader = cluster.settle()
    with LeaderMonitor(cluster.nodes.values()) as watch:
        until(lambda: watch.claims, "the leader confirms its leadership")
        proxies.misbehave(kind, 0, 1, 2, pid=leader.pid)
        successor = cluster.wait_for_leader(other_than=leader)
        until(lambda: watch.claims[-1].node == successor.name, "the monitor has seen the successor")
        proxies.mend()
        until(lambda: (seen := leader.leadership()) and seen.holder == successor.name, "it knows who leads")
        always(successor.leads, f"{successor} leads", LEASE_S)
    assert watch.leaders() == [leader.name, successor.name]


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
