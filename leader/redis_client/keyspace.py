"""The names of all Redis keys and channels of a cluster.

They are listed together, because the ACL, `leader doctor` and the removal of a cluster must cover them all.
"""

from collections.abc import Iterable
from functools import cached_property

from leader.base.immutable import immutable


def inventory_keys(cluster: str) -> tuple[str, str]:
    """Return two Redis keys: one stores the nodes' lists of cron jobs, the other those lists' digests."""
    return f"leader:{cluster}:inventories", f"leader:{cluster}:inventory-index"


@immutable
class ClusterRedisKeyspace:
    """The Redis key and channel names of one cluster.

    It also contains the node name that is sent with requests.
    """

    cluster: str
    node: str
    database: int

    @property
    def acl_pattern(self) -> str:
        """The ACL pattern that matches all keys and channels of the cluster."""
        return f"leader:{self.cluster}:*"

    @property
    def channel(self) -> str:
        """The Pub/Sub channel that announces lease changes.

        Its name includes the database number, because all databases of a Redis server share their channels.
        """
        return f"leader:{self.cluster}:{self.database}"

    def keys(self, elections: Iterable[str]) -> list[str]:
        """Return the Redis keys that a heartbeat uses.

        In order, they store the configuration, the node list, the nodes' statuses and each election's lease.
        """
        return [
            f"leader:{self.cluster}:configuration",
            self.nodes_key,
            self.about_key,
            *map(self.record_key, elections),
        ]

    def all_keys(self, elections: Iterable[str]) -> list[str]:
        """Return every Redis key that the cluster uses, starting with those of a heartbeat."""
        job_keys = self.jobs_key, *self.shared_record_keys, *inventory_keys(self.cluster), self.data_epoch_key
        return [*self.keys(elections), *job_keys]

    @cached_property
    def nodes_key(self) -> str:
        """The Redis key that lists each node with its latest registration time and a digest of its status."""
        return f"leader:{self.cluster}:nodes"

    @cached_property
    def about_key(self) -> str:
        """The key of the Redis hash in which each node publishes its status as JSON."""
        return f"leader:{self.cluster}:about"

    def record_key(self, election: str) -> str:
        """Return the key of an election's lease record."""
        return f"leader:{self.cluster}:election:{election}"

    @property
    def data_epoch_key(self) -> str:
        """The key of the Redis hash that says since when the server has kept all its data."""
        return f"leader:{self.cluster}:data-epoch"

    @property
    def jobs_key(self) -> str:
        """The key of the Redis hash that stores the recent runs of all jobs."""
        return f"leader:{self.cluster}:jobs"

    @property
    def shared_record_keys(self) -> tuple[str, str]:
        """The two Redis keys for replicated data such as job histories: one for versions, one for values."""
        return f"leader:{self.cluster}:record-stamps", f"leader:{self.cluster}:records"

    @property
    def shared_record_channel(self) -> str:
        """The Pub/Sub channel that announces changes to replicated data, such as job histories."""
        return f"{self.channel}:records"

    @property
    def successors_channel(self) -> str:
        """The Pub/Sub channel on which a leader announces the node that should lead next."""
        return f"{self.channel}:heirs"

    @property
    def calls_channel(self) -> str:
        """The Pub/Sub channel on which followers announce their calls of `leader once`."""
        return f"{self.channel}:calls"

    def node_channel(self, node: str) -> str:
        """Return the Pub/Sub channel for the requests and replies to one node."""
        return f"{self.channel}:node:{node}"

    @property
    def namesake_channel(self) -> str:
        """The Pub/Sub channel of the agents that have this node's name."""
        return f"{self.channel}:namesakes:{self.node}"

    @property
    def jobs_channel(self) -> str:
        """The channel for job run updates."""
        return f"{self.channel}:jobs"
