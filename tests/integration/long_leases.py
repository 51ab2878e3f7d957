"""Helpers for tests that need a long lease but should not wait for it.

The first election on empty servers takes a full lease (rule R1), but a released lease is taken at once.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager

from leader.demo.local_servers import LocalRedisServers
from leader.election.rules.calls import LeaseVerdict, ObserveLease, ReleaseLease, TakeLease
from leader.redis_client.client import RedisServerClient
from tests.integration.instances_on_servers import LeaseTestClient, holder
from tests.support.agents import CLUSTER, Cluster, Settings, quorum_of, short_directory
from tests.support.polling import until

LONG_LEASE_S = 20
"""Outlasts a reload on a loaded machine, even if the last renewal was a heartbeat earlier."""
SEED_LEASE_MS = 1000


async def seed_released_lease_async(quorum: LocalRedisServers, cluster: str = CLUSTER) -> None:
    """Store a released lease of the default election on each of these empty servers."""
    for index, url in enumerate(quorum.urls):
        client = LeaseTestClient(RedisServerClient("seed", url, cluster=cluster, node="n1"))
        try:
            seen = await client.ask(ObserveLease())
            await client.ask(TakeLease(seen.record.version, holder(1), SEED_LEASE_MS))
            assert (await client.ask(ReleaseLease(holder(1)))).verdict is LeaseVerdict.GRANTED
        finally:
            await client.instance.close()
        # The server would refuse agents whose configuration differs from this client's (rule R10).
        quorum.execute(index, "DEL", f"leader:{cluster}:configuration")


def seed_released_lease(quorum: LocalRedisServers) -> None:
    """Run `seed_released_lease_async` from synchronous code."""
    asyncio.run(seed_released_lease_async(quorum))


@contextmanager
def seeded_quorum() -> Iterator[LocalRedisServers]:
    """Run three new servers on which the first election needs no wait."""
    with quorum_of(3) as quorum:
        seed_released_lease(quorum)
        yield quorum


@contextmanager
def long_lease_cluster() -> Iterator[Cluster]:
    """Run a leader and a follower with a lease of `LONG_LEASE_S`."""
    with seeded_quorum() as quorum, short_directory() as directory:
        with Cluster(directory, Settings(quorum.urls, f"{LONG_LEASE_S}s"), "a", quorum) as cluster:
            leader = cluster.wait_for_leader()
            follower = cluster.add("b")
            follower.start()
            until(
                lambda: all(vote["holder"] == leader.name for vote in follower.votes()),
                "the follower has read all servers",
            )
            yield cluster
