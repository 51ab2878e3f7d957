"""Store inventories on one Redis server, once per digest.

One hash maps digests to inventories. A second lists only the digests, because the ACL has no HKEYS. Values
never change and each agent restores its own, so no step needs to be atomic.
"""

from collections.abc import Collection

from leader.base.validators import require_strings
from leader.jobs.inventory.wire import digest_of
from leader.redis_client.connection import RedisConnection, raise_on_error
from leader.redis_client.keyspace import inventory_keys


class RedisCronInventoryStore:
    """A store for each node's list of cron jobs on one Redis server.

    Its methods raise RedisError if a request fails, and ValueError if a reply is malformed.
    """

    def __init__(self, cluster: str) -> None:
        self.published = ""
        """The digest that this node last found or wrote there."""
        self._key, self._index_key = inventory_keys(cluster)
        self._unused: set[str] = set()

    async def publish(
        self, digest: str, text: str, used: Collection[str], connection: RedisConnection
    ) -> None:
        """Store `text`, this node's serialized list of cron jobs, under its content hash `digest`.

        `used` contains the hashes of the lists that nodes still refer to. Any other stored list is deleted
        once two consecutive calls have found it unused.
        """
        exists, index = raise_on_error(
            await connection.execute_pipeline(("HEXISTS", self._key, digest), ("HGETALL", self._index_key))
        )
        stored = set(require_strings(index)[::2])
        unused = stored - {digest, *used}
        if garbage := unused & self._unused:
            await connection.execute("HDEL", self._key, *garbage)
            await connection.execute("HDEL", self._index_key, *garbage)
        self._unused = unused - garbage
        if str(exists) != "1" or digest not in stored:
            await connection.execute("HSET", self._index_key, digest, "")
            await connection.execute("HSET", self._key, digest, text)
        self.published = digest

    async def fetch(self, digest: str, connection: RedisConnection) -> str | None:
        """Return the serialized list of cron jobs with this content hash, or None if missing or corrupt.

        A corrupt value is deleted, so that the node that published it writes it again.
        """
        text = await connection.execute("HGET", self._key, digest)
        if isinstance(text, str) and digest_of(text) == digest:
            return text
        if text is not None:
            await connection.execute("HDEL", self._key, digest)
        return None
