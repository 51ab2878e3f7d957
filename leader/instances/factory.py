"""Factories that build a client or a probe for each configured Redis server."""

from pathlib import Path

from leader.config.model import Config, InstanceConfig, QuorumConfig
from leader.instances.endpoint import Credentials
from leader.instances.instance import Instance
from leader.instances.probe import Examiner
from leader.instances.registry import Texts
from leader.instances.wire import Caller


def make_instances(config: Config) -> list[Instance]:
    """Create an unconnected client for each Redis server of the quorum."""
    instances = [
        Instance(
            instance.name,
            instance.url,
            cluster=config.cluster,
            node=config.node.name,
            configuration=config.configuration(),
            credentials=_credentials(instance, config.quorum),
        )
        for instance in config.quorum.all_instances
    ]
    registered = Texts()
    for made in instances:
        made.registered = registered
    return instances


def make_examiners(config: Config) -> list[Examiner]:
    """Create a probe for each Redis server, with the same identity as this node's agent."""
    return [
        Examiner(
            instance.name,
            instance.url,
            caller=Caller(config.cluster, config.node.name, instance.db, config.configuration()),
            credentials=_credentials(instance, config.quorum),
            elections=tuple(config.elections),
        )
        for instance in config.quorum.all_instances
    ]


def _credentials(instance: InstanceConfig, quorum: QuorumConfig) -> Credentials:
    is_of_file = bool(instance.password) and not instance.has_own_password
    return Credentials(
        instance.username,
        instance.password,
        quorum.password_file if is_of_file else "",
        ca_file=_path(quorum.tls.ca_file),
        cert_file=_path(quorum.tls.cert_file),
        key_file=_path(quorum.tls.key_file),
        pinned_file=_path(quorum.tls.pinned_file),
    )


def _path(text: str) -> Path | None:
    return Path(text) if text else None
