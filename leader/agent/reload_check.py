"""Apply the reload policy to a running agent, for the agent itself and for `leader config check`."""

from dataclasses import replace
from pathlib import Path

from leader.agent.membership import NodeRegistry
from leader.clock import MILLISECOND_NS, now_ns
from leader.config.model import Config
from leader.errors import ConfigurationError
from leader.instances.fanout import REQUEST_TIMEOUT_NS, request_all
from leader.instances.instance import RedisInstance
from leader.protocol.reload_policy import RunningQuorum, is_legal_step, reload_refusal
from leader.protocol.snapshot import AgentView


def describe_running_quorum(config: Config, view: AgentView) -> RunningQuorum:
    """Summarize an agent's configuration and status. A server that was not tried yet counts as working."""
    working = [server.name for server in view.instances if server.votes or not server.problem]
    is_refused = any(election.barred for election in view.elections)
    others = (node for node in view.nodes if node.name != view.node)
    return RunningQuorum(
        cluster=config.cluster,
        source=str(Path(config.source).absolute()),
        configuration=config.configuration(),
        usable=config.quorum.voters().spare_votes(working) >= 0 and not is_refused,
        generations={node.name: node.generation for node in others if node.seen_ms_ago < view.lease_ms},
    )


async def check_reload(running: RunningQuorum, config: Config) -> None:
    """Check that the agent may switch to `config`.

    Raises:
        ConfigurationError: it must keep its configuration.
    """
    new = config.configuration()
    refusal = reload_refusal(running, config.cluster, new)
    if refusal and is_legal_step(running.configuration, new):
        refusal = reload_refusal(await _refresh_generations(running, config), config.cluster, new)
    if refusal:
        raise ConfigurationError(f"{config.source}: {refusal}")


async def _refresh_generations(running: RunningQuorum, config: Config) -> RunningQuorum:
    """Reread the registry: the agent's copy can be a heartbeat older than what `leader quorum` showed."""
    registry = NodeRegistry()

    async def read(instance: RedisInstance) -> None:
        registry.update(instance.name, await instance.read_registry(timeout_ns=REQUEST_TIMEOUT_NS), now_ns())

    since = now_ns() - running.configuration.watched_lease_ms * MILLISECOND_NS
    await request_all(config, read)
    seen = registry.seen_since(since) & running.generations.keys()
    cached = {node: generation for node, generation in running.generations.items() if node not in seen}
    fresh = {node: entry.generation for node, (_, entry) in registry.nodes().items() if node in seen}
    return replace(running, generations=cached | fresh)
