"""The removal of a cluster's data from a Redis server."""

from collections.abc import Iterable

from leader.redis_client.client import RedisServerClient


async def purge_server(instance: RedisServerClient, elections: Iterable[str], timeout_ns: int) -> int:
    """Delete the cluster's data from one Redis server, and return the number of keys deleted.

    Leases are deleted only for the given `elections`. Running agents treat the deletion as data loss, so
    the server cannot vote for one lease duration.

    Raises:
        RedisNoReplyError: no reply in time; the keys may still have been deleted.
        RedisRefusalError: the server refused.
    """
    keys = instance.keyspace.all_keys(elections)
    deleted = await instance.exchange(lambda connection: connection.execute("DEL", *keys), timeout_ns)
    return int(str(deleted))
