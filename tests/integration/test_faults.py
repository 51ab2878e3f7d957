"""Agents and servers on a network that drops, delays, fragments and cuts traffic.

A lasting fault at a minority of the servers, or a transient one at all of them, keeps the leader and term.
All nodes are polled throughout, to check that two never lead at once.
"""

from collections.abc import Callable, Iterator

import pytest

from leader.demo.local_servers import LocalRedisServers
from tests.faults.proxy import Fault
from tests.faults.wall import ProxyGroup, wall
from tests.support.agents import (
    LEASE_S,
    Cluster,
    Settings,
    quorum_of,
    short_directory,
    term_of,
)
from tests.support.polling import always, until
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
