"""Apply the reload policy to a running agent, for the agent itself and for `leader config check`."""

from dataclasses import replace
from pathlib import Path

from leader.base.clock import now_ns
from leader.base.durations import MILLISECOND_NS
from leader.base.snapshot import ClusterStatusView
from leader.config.model import Config
from leader.election.configuration import compatibility_key, quorum_voters
from leader.election.rules.reload_policy import ActiveQuorumConfig, is_legal_step, reload_refusal
from leader.errors import ConfigurationError
from leader.membership.client import NodeRegistryClient
from leader.membership.registry import NodeRegistry
from leader.redis_client.client import RedisServerClient
from leader.redis_client.fanout import request_all


def describe_running_quorum(config: Config, view: ClusterStatusView) -> ActiveQuorumConfig:
    """Summarize the agent's Redis servers and their status, for checking that a reload is safe.

    A server that has not been contacted yet counts as working.
    """
    working = [server.name for server in view.instances if server.votes or not server.problem]
    is_refused = any(election.barred for election in view.elections)
    others = (node for node in view.nodes if node.name != view.node)
    return ActiveQuorumConfig(
        cluster=config.cluster,
        source=str(Path(config.source).absolute()),
        configuration=compatibility_key(config),
        usable=quorum_voters(config.quorum).spare_votes(working) >= 0 and not is_refused,
        generations={node.name: node.generation for node in others if node.seen_ms_ago < view.lease_ms},
    )


async def check_reload(running: ActiveQuorumConfig, config: Config) -> None:
    """Check that a running agent may safely reload with the new `config`.

    Raises:
        ConfigurationError: the change is unsafe, so the agent must keep its current configuration.
    """
    new = compatibility_key(config)
    refusal = reload_refusal(running, config.cluster, new)
    if refusal and is_legal_step(running.configuration, new):
        refusal = reload_refusal(await _refresh_generations(running, config), config.cluster, new)
    if refusal:
        raise ConfigurationError(f"{config.source}: {refusal}")


async def _refresh_generations(running: ActiveQuorumConfig, config: Config) -> ActiveQuorumConfig:
    """Return a copy of `running` with each node's configuration version (generation) reread from Redis.

    The agent's cached versions can be one heartbeat old, so they could block a reload that `leader quorum`
    has already shown to be safe.
    """
    registry = NodeRegistry()
    registry_client = NodeRegistryClient()

    async def read(instance: RedisServerClient) -> None:
        registry.update(instance.name, await registry_client.read(instance), now_ns())

    since = now_ns() - running.configuration.watched_lease_ms * MILLISECOND_NS
    await request_all(config, read)
    seen = registry.seen_since(since) & running.generations.keys()
    cached = {node: generation for node, generation in running.generations.items() if node not in seen}
    fresh = {node: entry.generation for node, (_, entry) in registry.nodes().items() if node in seen}
    return replace(running, generations=cached | fresh)
