"""Advice on the existing Redis servers that `leader setup` was given. It never refuses one."""

import asyncio
from collections.abc import Iterator, Mapping
from itertools import count
from typing import NamedTuple

from leader.admin.setup.cluster import CONFIG_PATH
from leader.config.model import Config, RedisServerConfig
from leader.doctor.instances import check_replicas
from leader.doctor.probe import read_info
from leader.election.configuration import quorum_voters
from leader.redis_client.client import REQUEST_TIMEOUT_NS, RedisServerClient
from leader.redis_client.connection import RedisConnection
from leader.redis_client.fanout import request_all


class RedisServerUsage(NamedTuple):
    """A server's INFO, and whether a node of this cluster has registered there."""

    info: Mapping[str, str]
    knows_cluster: bool


def advise_on_servers(config: Config) -> Iterator[str]:
    """Yield advice on replicas and shared databases. Call this before the agent writes its first keys."""
    found = asyncio.run(request_all(config, _read_usage))
    usages = {
        server: usage
        for server in config.quorum.instances
        if isinstance(usage := found[server.name], RedisServerUsage)
    }
    for server, usage in usages.items():
        for finding in check_replicas(server.name, usage.info, quorum_voters(config.quorum)):
            yield f"{finding.what}; {finding.why}: {finding.remedy}."
    # A node that joins must use the others' database, or it would elect a leader of its own.
    if not any(usage.knows_cluster for usage in usages.values()):
        yield from _advise_on_databases(usages)


async def _read_usage(server: RedisServerClient) -> RedisServerUsage:
    async def read(connection: RedisConnection) -> RedisServerUsage:
        node_count = await connection.execute("HLEN", server.keyspace.nodes_key)
        return RedisServerUsage(await read_info(connection), bool(node_count))

    return await server.exchange(read, REQUEST_TIMEOUT_NS)


def _advise_on_databases(usages: Mapping[RedisServerConfig, RedisServerUsage]) -> Iterator[str]:
    """Advise a new cluster to leave the databases that have other keys. INFO lists only those with keys."""
    shared = [server.name for server, usage in usages.items() if f"db{server.db}" in usage.info]
    if not shared:
        return
    empty = next(db for db in count(1) if not any(f"db{db}" in usage.info for usage in usages.values()))
    yield (
        f"Other keys share the database of {', '.join(shared)}, and an application's FLUSHDB would erase the "
        f"lease there. A database of its own, such as /{empty}, is safer. To switch, stop the agent before "
        f"other nodes join, change the URL's number in {CONFIG_PATH}, and start it again."
    )
