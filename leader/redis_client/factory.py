"""Factories that build a client or a probe for each configured Redis server."""

from pathlib import Path

from leader.config.model import Config, QuorumConfig, RedisServerConfig
from leader.doctor.probe import RedisProbe
from leader.election.wire import ClusterRedisKeyspace
from leader.node.registry_reader import NodeRegistryPayloadCache
from leader.redis_client.client import RedisServerClient
from leader.redis_client.endpoint import RedisCredentials


def make_instances(config: Config) -> list[RedisServerClient]:
    """Create an unconnected client for each Redis server of the quorum."""
    instances = [
        RedisServerClient(
            instance.name,
            instance.url,
            cluster=config.cluster,
            node=config.node.name,
            configuration=config.configuration(),
            credentials=_credentials(instance, config.quorum),
        )
        for instance in config.quorum.all_instances
    ]
    cache = NodeRegistryPayloadCache()
    for client in instances:
        client.registration_cache = cache
    return instances


def make_probes(config: Config) -> list[RedisProbe]:
    """Create a diagnostic probe for each Redis server, using this node's name and credentials."""
    return [
        RedisProbe(
            instance.name,
            instance.url,
            caller=ClusterRedisKeyspace(
                config.cluster, config.node.name, instance.db, config.configuration()
            ),
            credentials=_credentials(instance, config.quorum),
            elections=tuple(config.elections),
        )
        for instance in config.quorum.all_instances
    ]


def _credentials(instance: RedisServerConfig, quorum: QuorumConfig) -> RedisCredentials:
    is_from_file = bool(instance.password) and not instance.has_own_password
    return RedisCredentials(
        instance.username,
        instance.password,
        quorum.password_file if is_from_file else "",
        ca_file=_path(quorum.tls.ca_file),
        cert_file=_path(quorum.tls.cert_file),
        key_file=_path(quorum.tls.key_file),
        pinned_file=_path(quorum.tls.pinned_file),
    )


def _path(text: str) -> Path | None:
    return Path(text) if text else None
