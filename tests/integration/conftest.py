"""Real Redis servers, and clusters of real agents that are started once for each file of tests."""

from collections.abc import AsyncIterator, Iterator

import pytest

from tests.integration.instances_on_servers import LeaseTestClient, lease_client, servers
from tests.integration.long_leases import ENDLESS_LEASE_S, RESTART_LEASE_S, long_lease_cluster
from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.redis_servers import RedisServers
from tests.support.servers import PROGRAMS


@pytest.fixture(scope="module")
def quorum() -> Iterator[RedisServers]:
    """Run three Redis servers on Unix sockets, with snapshots on request."""
    with quorum_of(3, save=True) as quorum:
        yield quorum


@pytest.fixture(scope="module")
def shared_cluster(quorum: RedisServers) -> Iterator[Cluster]:
    """Run three agents on the shared quorum."""
    with (
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls), quorum=quorum) as cluster,
    ):
        yield cluster


@pytest.fixture
def cluster(shared_cluster: Cluster, quorum: RedisServers) -> Cluster:
    """Return the module's cluster once it has recovered from the previous test."""
    quorum.start()
    shared_cluster.settle()
    return shared_cluster


@pytest.fixture
def long_lease() -> Iterator[Cluster]:
    """Run a new leader and a follower, whose lease outlasts a stall."""
    with long_lease_cluster() as cluster:
        yield cluster


@pytest.fixture
def restart_lease() -> Iterator[Cluster]:
    """Run a new leader and a follower, whose lease outlasts a slow restart of the agent."""
    with long_lease_cluster(lease_s=RESTART_LEASE_S) as cluster:
        yield cluster


@pytest.fixture
def endless_lease() -> Iterator[Cluster]:
    """Run a new leader and a follower, which can take over only after a release."""
    with long_lease_cluster(lease_s=ENDLESS_LEASE_S) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def shared_tcp() -> Iterator[RedisServers]:
    """Run three Redis servers on loopback ports."""
    with quorum_of(3, transport="tcp") as quorum:
        yield quorum


@pytest.fixture(scope="module")
def pair() -> Iterator[Cluster]:
    """Run two agents with a long lease on their own TCP servers. Each test first lets them settle."""
    with long_lease_cluster(transport="tcp") as cluster:
        yield cluster


@pytest.fixture(params=PROGRAMS)
def server(request: pytest.FixtureRequest) -> Iterator[RedisServers]:
    """One server of each kind that can be restarted with its data."""
    with servers(request.param, save=True) as quorum:
        yield quorum


@pytest.fixture
async def client(server: RedisServers) -> AsyncIterator[LeaseTestClient]:
    """A lease client connected to the server."""
    async with lease_client(server.urls[0]) as one:
        yield one
