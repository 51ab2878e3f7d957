"""The requests for the node registry. `reader.py` has their commands and parses the replies."""

from collections.abc import Iterable
from functools import partial

from leader.base.durations import MILLISECOND_NS
from leader.election.rules.calls import RawNodeRegistryEntry
from leader.membership.reader import (
    NodeRegistryPayloadCache,
    index_commands,
    mark_as_left,
    other_clusters,
    read_registry,
    registry_from_cache,
)
from leader.redis_client.client import RedisServerClient
from leader.redis_client.failures import RedisRequestError
from leader.redis_client.paging import AdaptivePageSize

MIN_PAGE_NODES, MAX_PAGE_NODES = 10, 100
"""Payloads per HMGET. The maximum keeps it below the reply size limit."""


class NodeRegistryClient:
    """Read the node registry from any of a cluster's Redis servers, with one cache for all of them."""

    def __init__(self) -> None:
        self._cache = NodeRegistryPayloadCache()

    def prefetch_commands(self, instance: RedisServerClient) -> tuple[tuple[str, ...], ...]:
        """Return the commands that save the next `read` a round trip if a heartbeat carries them."""
        return index_commands(instance.keyspace)

    async def read(self, instance: RedisServerClient) -> tuple[RawNodeRegistryEntry, ...]:
        """Return the node registrations, sorted by name. A node that has left has an empty payload.

        For an agent, so has a dead node beyond `MAX_SILENT_NODES`. A command gets all entries.

        Raises:
            RedisNoReplyError: no reply in time.
            RedisRefusalError: the server refused.
        """
        prefetched, lease_ms = instance.take_prefetched(), instance.lease_ns // MILLISECOND_NS
        page = AdaptivePageSize(MIN_PAGE_NODES, MAX_PAGE_NODES, instance.timeout_ns)
        # The connection for bulk data returns later after an outage, and all nodes would look dead meanwhile.
        return registry_from_cache(self._cache, prefetched, lease_ms) or await instance.exchange(
            partial(read_registry, instance.keyspace, self._cache, prefetched, page, lease_ms=lease_ms),
            instance.transfer_timeout_ns,
        )


async def list_other_clusters(instance: RedisServerClient, timeout_ns: int) -> tuple[str, ...] | None:
    """List other clusters with live nodes on this server, or return None if the ACL forbids it.

    Raises:
        RedisNoReplyError: no reply in time.
        RedisRefusalError: the server rejected the connection.
    """
    cluster = instance.keyspace.cluster
    return await instance.exchange(lambda connection: other_clusters(connection, cluster), timeout_ns)


async def forget_on_server(instance: RedisServerClient, node: str, timeout_ns: int, age_ms: int = 0) -> bool:
    """Mark `node` as having left the cluster `age_ms` ago, and return whether it was registered.

    Raises:
        RedisNoReplyError: no reply in time; the node may still have been marked.
        RedisRefusalError: the server refused.
    """
    return await instance.exchange(
        lambda connection: mark_as_left(connection, instance.keyspace, node, age_ms), timeout_ns
    )


async def forget_on_all_servers(
    instances: Iterable[RedisServerClient], timeout_ns: int, node: str, age_ms: int
) -> dict[str, str]:
    """Mark `node` as having left `age_ms` ago on every server; return error messages by server name."""
    failures = {}
    for instance in instances:
        try:
            await forget_on_server(instance, node, timeout_ns, age_ms)
        except RedisRequestError as error:
            failures[instance.name] = error.failure.message
    return failures
