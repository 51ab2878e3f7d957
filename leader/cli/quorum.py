"""`leader quorum`: show the progress of a quorum change, and whether its next step may begin.

A change of the list or of the lease has two steps. Each may begin when every node runs the step before and a
leader has renewed under it: then every later leader has a majority in common with it, and knows its term.
`--purge` removes a cluster's keys.
"""

import asyncio
from collections.abc import Mapping

import typer

from leader.agent.membership import NodeRegistry
from leader.clock import SECOND_NS, now_ns, wall_ms
from leader.config.load import load
from leader.config.model import Config
from leader.durations import format_duration
from leader.errors import Refused
from leader.instances.fanout import REQUEST_TIMEOUT_NS, request_all
from leader.instances.instance import RedisInstance
from leader.instances.node_entry import NodeEntry
from leader.instances.problems import RedisProblem
from leader.protocol.calls import HeartbeatReply, QuorumConfiguration
from leader.protocol.gap import DEFAULT_GAP_MS
from leader.protocol.quorum import JointQuorum

STILL_RUNNING_LEASES = 3


def change_blockers(
    own: QuorumConfiguration,
    voters: JointQuorum,
    stored: Mapping[str, QuorumConfiguration | None],
    nodes: Mapping[str, NodeEntry],
    wall_ms: int,
) -> list[str]:
    """Return the reasons why the next step of a quorum change must wait.

    `stored` holds the configuration on each Redis server that replied, and `nodes` each node's entry.
    """
    found = []
    ours = [name for name, theirs in stored.items() if theirs == own]
    if voters.spare_votes(ours) < 0:
        found.append(
            f"{len(ours)} of {len(voters.instances)} servers store generation {own.generation}: a leader "
            f"that runs it has to renew at {-voters.spare_votes(ours)} more"
        )
    for node, entry in sorted(nodes.items()):
        if entry.generation != own.generation:
            found.append(
                f"node {node} runs generation {entry.generation}{_remedy(entry.generation, own.generation)}, "
                f"or if it is gone for good, `leader forget {node}`"
            )
    return found or _old_claim_blockers(own, voters, nodes, wall_ms)


def _remedy(theirs: int, ours: int) -> str:
    if theirs > ours:
        return " already: give this node that file and reload it"
    return ": give it this node's file and reload it"


def _old_claim_blockers(
    own: QuorumConfiguration, voters: JointQuorum, nodes: Mapping[str, NodeEntry], wall_ms: int
) -> list[str]:
    """Return a reason to wait if a claimed tick or a lease may be stored only on the old servers.

    They were written there until the last node switched, and a killed leader's jobs run until its deadline.
    """
    if len({frozenset(names) for names in voters.lists}) == 1 or not nodes:
        return []
    node, entry = max(nodes.items(), key=lambda item: item[1].started_ms)
    ran_ms, needed_ms = max(0, wall_ms - entry.started_ms), max(DEFAULT_GAP_MS, own.watched_lease_ms)
    if ran_ms >= needed_ms:
        return []
    ran = format_duration(ran_ms // 1000 * 1000)
    message = (
        f"node {node} has run generation {own.generation} for only {ran}: earlier claims are stored only on "
        f"the old servers, so wait for {format_duration(needed_ms)}, or for the longest --gap of your jobs"
    )
    return [message]


def quorum(
    config: str = typer.Option("", "--config", "-c", help="The configuration file.", metavar="FILE"),
    purge: bool = typer.Option(False, "--purge", help="Remove the cluster's keys from every Redis server."),
    force: bool = typer.Option(False, "--force", help="Purge even if agents may still run."),
) -> None:
    """Show the quorum generation on each Redis server and each node; needs no agent.

    It exits 0 if the next step of a change may begin, and 1 if not yet, with the reason.
    """
    loaded = load(config or None)
    code = asyncio.run(purge_all(loaded, force=force) if purge else show_all(loaded))
    raise typer.Exit(code)


async def show_all(config: Config) -> int:
    """Print a line per instance and per node, and whether the next step may begin; return 0 if it may."""
    registry, outcomes = await read_quorum(config)
    own = config.configuration()
    print(f"generation {own.generation}: {config.quorum.changes or 'no change is under way'}")
    for name, outcome in outcomes.items():
        print(
            outcome
            if isinstance(outcome, RedisProblem)
            else f"Redis server {name}: {_describe(outcome, own)}"
        )
    now = now_ns()
    for node, (seen_at, entry) in sorted(registry.nodes().items()):
        ago_s = max(0, now - seen_at) / SECOND_NS
        print(
            f"node {node}: runs generation {entry.generation}, version {entry.version}, seen {ago_s:.1f}s ago"
        )
    stored = {
        name: reply.configuration for name, reply in outcomes.items() if isinstance(reply, HeartbeatReply)
    }
    nodes = {node: entry for node, (_, entry) in registry.nodes().items()}
    found = change_blockers(own, config.quorum.voters(), stored, nodes, wall_ms())
    step = f"generation {own.generation + 1}"
    print(f"{step} may begin" if not found else f"{step} may not begin yet: {'; '.join(found)}")
    return 1 if found else 0


async def purge_all(config: Config, *, force: bool) -> int:
    """Remove the cluster's keys from every instance; return 0 if all of them did.

    Raises:
        Refused: agents were there a moment ago.
    """
    registry, outcomes = await read_quorum(config)
    recent_ms = STILL_RUNNING_LEASES * config.configuration().watched_lease_ms
    running = [node.name for node in registry.views(now_ns()) if node.seen_ms_ago < recent_ms]
    if running and not force:
        raise Refused(
            f"agents of cluster {config.cluster} run ({', '.join(running)}): stop them, or use --force"
        )
    done = await request_all(config, lambda instance: instance.purge(config.elections, REQUEST_TIMEOUT_NS))
    for name, outcome in done.items():
        print(outcome if isinstance(outcome, RedisProblem) else f"{name}: {outcome} keys removed")
    return (
        1 if any(isinstance(outcome, RedisProblem) for outcome in (*done.values(), *outcomes.values())) else 0
    )


async def read_quorum(config: Config) -> tuple[NodeRegistry, dict[str, HeartbeatReply | RedisProblem]]:
    """Return the merged node registry and each Redis server's reply or error."""
    registry = NodeRegistry()

    async def ask(instance: RedisInstance) -> HeartbeatReply:
        reply = await instance.call([], registration="", timeout_ns=REQUEST_TIMEOUT_NS)
        found = await instance.read_registry(timeout_ns=REQUEST_TIMEOUT_NS)
        registry.update(instance.name, found, now_ns())
        return reply

    return registry, await request_all(config, ask)


def _describe(outcome: HeartbeatReply, own: QuorumConfiguration) -> str:
    stored = outcome.configuration
    if stored is None:
        return "keeps no generation yet"
    relation = (
        "" if stored == own else ", a neighbouring step" if stored.is_adjacent_to(own) else ", ANOTHER QUORUM"
    )
    lease = format_duration(stored.lease_ms)
    return (
        f"keeps generation {stored.generation}{relation} (lease {lease}), written by {outcome.configured_by}"
    )
