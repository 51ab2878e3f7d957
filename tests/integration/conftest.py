"""Clusters of real agents, started once for each file of tests that shares one."""

from collections.abc import Iterator

import pytest

from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import Cluster, Settings, quorum_of, short_directory


@pytest.fixture(scope="module")
def quorum() -> Iterator[LocalRedisServers]:
    """Run three Redis servers on Unix sockets, with snapshots on request."""
    with quorum_of(3, save=True) as servers:
        yield servers


@pytest.fixture(scope="module")
def shared_cluster(quorum: LocalRedisServers) -> Iterator[Cluster]:
    """Run three agents on the shared quorum."""
    with (
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls), quorum=quorum) as cluster,
    ):
        yield cluster


@pytest.fixture
def cluster(shared_cluster: Cluster, quorum: LocalRedisServers) -> Cluster:
    """Return the module's cluster once it has recovered from the previous test."""
    quorum.start()
    shared_cluster.settle()
    return shared_cluster


@pytest.fixture(scope="module")
def shared_tcp() -> Iterator[LocalRedisServers]:
    """Run three Redis servers on loopback ports."""
    with quorum_of(3, transport="tcp") as servers:
        yield servers


@pytest.fixture(scope="module")
def shared_pair(shared_tcp: LocalRedisServers) -> Iterator[Cluster]:
    """Run two agents on the TCP servers."""
    settings = Settings(shared_tcp.urls)
    with short_directory() as directory, Cluster(directory, settings, "ab", shared_tcp) as cluster:
        yield cluster


@pytest.fixture
def pair(shared_pair: Cluster) -> Cluster:
    """Return the two agents once they have recovered from the previous test."""
    shared_pair.settle()
    return shared_pair
