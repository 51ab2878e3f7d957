"""The creation of a diagnostic probe for each configured Redis server."""

from leader.config.model import Config
from leader.doctor.probe import RedisProbe
from leader.election.configuration import compatibility_key
from leader.redis_client.factory import server_credentials
from leader.redis_client.keyspace import ClusterRedisKeyspace


def make_probes(config: Config) -> list[RedisProbe]:
    """Create a diagnostic probe for each Redis server, using this node's name and credentials."""
    return [
        RedisProbe(
            instance.name,
            instance.url,
            keyspace=ClusterRedisKeyspace(config.cluster, config.node.name, instance.db),
            configuration=compatibility_key(config),
            credentials=server_credentials(instance, config.quorum),
            elections=tuple(config.elections),
        )
        for instance in config.quorum.all_instances
    ]
