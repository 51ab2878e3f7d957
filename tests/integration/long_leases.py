"""Helpers for tests that need a long lease but should not wait for it.

The first election on empty servers takes a full lease (rule R1), but a released lease is taken at once.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from leader.election.rules.calls import LeaseVerdict, ObserveLease, ReleaseLease, TakeLease
from leader.redis_client.client import RedisServerClient
from tests.integration.instances_on_servers import LeaseTestClient, holder
from tests.support.agents import CLUSTER, Cluster, Settings, quorum_of, short_directory
from tests.support.polling import until
from tests.support.redis_servers import RedisServers

LONG_LEASE_S = 20
"""A leader keeps its term, and `leader run` its job, through a reload or a stall of the machine."""
RESTART_LEASE_S = 60
"""A job outlasts even a slow restart of its agent, and reconnects within a second."""
ENDLESS_LEASE_S = 600
"""Neither it nor its grace period ends during a test, so a takeover proves a release without a clock."""
SEED_LEASE_MS = 1000


async def seed_released_lease_async(
    quorum: RedisServers, cluster: str = CLUSTER, elections: Sequence[str] = ("default",)
) -> None:
    """Store a released lease of these elections on each of these empty servers."""
    for index, url in enumerate(quorum.urls):
        client = LeaseTestClient(RedisServerClient("seed", url, cluster=cluster, node="n1"))
        try:
            for election in elections:
                seen = await client.ask(ObserveLease(), election)
                await client.ask(TakeLease(seen.record.version, holder(1), SEED_LEASE_MS), election)
                assert (await client.ask(ReleaseLease(holder(1)), election)).verdict is LeaseVerdict.GRANTED
        finally:
            await client.instance.close()
        # The server would refuse agents whose configuration differs from this client's (rule R10).
        quorum.execute(index, "DEL", f"leader:{cluster}:configuration")


def seed_released_lease(quorum: RedisServers, elections: Sequence[str] = ("default",)) -> None:
    """Run `seed_released_lease_async` from synchronous code."""
    asyncio.run(seed_released_lease_async(quorum, elections=elections))


@contextmanager
def seeded_quorum(
    elections: Sequence[str] = ("default",), transport: str = "unix", options: Sequence[str] = ()
) -> Iterator[RedisServers]:
    """Run three new servers on which the first election needs no wait."""
    with quorum_of(3, transport=transport, options=options) as quorum:
        seed_released_lease(quorum, elections)
        yield quorum


@contextmanager
def unstarted_cluster(
    names: str,
    lease_s: int = LONG_LEASE_S,
    transport: str = "unix",
    server_options: Sequence[str] = (),
    **settings: Any,
) -> Iterator[Cluster]:
    """Yield nodes with a long lease and these `Settings`, on new servers, without starting their agents."""
    elections = list(settings.get("elections", ["default"]))
    with seeded_quorum(elections, transport, server_options) as quorum, short_directory() as directory:
        cluster = Cluster(directory, Settings(quorum.urls, f"{lease_s}s", **settings), names, quorum)
        try:
            yield cluster
        finally:
            cluster.kill()


@contextmanager
def long_lease_cluster(
    names: str = "ab", lease_s: int = LONG_LEASE_S, transport: str = "unix", **settings: Any
) -> Iterator[Cluster]:
    """Run a cluster whose first node leads. It learns of the others only at its next heartbeat."""
    with unstarted_cluster(names, lease_s, transport, **settings) as cluster:
        leader, *followers = cluster.nodes.values()
        leader.start()
        until(leader.leads, f"{leader} leads")
        for node in followers:
            node.start(wait=False)
        # A follower that missed a release would not learn of it before its next heartbeat.
        until(cluster.all_listen, "all nodes are subscribed to all servers")
        until(
            lambda: all(node.client().leadership().holder == leader.name for node in followers),
            "the followers know the leader",
        )
        yield cluster
