"""Read a cluster's state from its Redis servers, and decide whether the next step of a change may begin.

A change of the list or of the lease has two steps. Each may begin when every node runs the step before and a
leader has renewed under it: then every later leader has a majority in common with it, and knows its term.
"""

import asyncio
from collections.abc import Mapping

from leader.base.clock import now_ns, wall_ms
from leader.base.durations import MILLISECOND_NS, format_duration
from leader.base.immutable import immutable
from leader.base.plurals import format_server_share
from leader.base.sanitize import name_argument
from leader.config.model import Config
from leader.election.configuration import compatibility_key, quorum_voters
from leader.election.heartbeat import HeartbeatSender
from leader.election.rules.calls import HeartbeatReply, QuorumCompatibilityKey
from leader.election.rules.quorum import JointQuorum
from leader.membership.client import NodeRegistryClient
from leader.membership.entry import NodeRegistryEntry
from leader.membership.registry import NodeRegistry
from leader.model.gap import DEFAULT_GAP_MS
from leader.redis_client.client import REQUEST_TIMEOUT_NS, RedisServerClient
from leader.redis_client.failures import RedisFailure
from leader.redis_client.fanout import request_all

STILL_RUNNING_LEASES = 3
"""A node that was seen within this many leases may still be running, or restarting."""


@immutable
class NodeAndRedisSnapshot:
    """A snapshot of the cluster for a quorum change: its nodes, and each Redis server's reply or error."""

    config: Config
    registry: NodeRegistry
    outcomes: Mapping[str, HeartbeatReply | RedisFailure]
    requested_at_ns: int

    @property
    def replies(self) -> dict[str, HeartbeatReply]:
        """The successful replies of the Redis servers, keyed by server name."""
        return {name: reply for name, reply in self.outcomes.items() if isinstance(reply, HeartbeatReply)}

    @property
    def generations(self) -> dict[str, int]:
        """The version number of the quorum settings that each registered node uses, including dead nodes."""
        return {node: entry.generation for node, (_, entry) in sorted(self.registry.nodes().items())}

    def recently_seen(self, lease_ms: int) -> frozenset[str]:
        """Return the nodes that were seen within the last few lease durations and may still be running.

        This includes nodes that have just unregistered, because they may be restarting.
        """
        return self.registry.seen_since(
            self.requested_at_ns - STILL_RUNNING_LEASES * lease_ms * MILLISECOND_NS
        )

    def blockers(self) -> list[str]:
        """Return the reasons why the next step of a quorum change must wait."""
        quorum = self.config.quorum
        stored = {name: reply.configuration for name, reply in self.replies.items()}
        nodes = {node: entry for node, (_, entry) in self.registry.nodes().items()}
        old = quorum.previous.instances if quorum.previous else quorum.instances
        down = [server.name for server in quorum.instances if server not in old and server.name not in stored]
        return [
            *(f"the new Redis server {name} does not answer" for name in down),
            *change_blockers(compatibility_key(self.config), quorum_voters(quorum), stored, nodes, wall_ms()),
        ]


def read_cluster_state(config: Config) -> NodeAndRedisSnapshot:
    """Read the registered nodes and the stored quorum settings from all Redis servers."""
    registry, requested_at_ns = NodeRegistry(), now_ns()
    registry_client = NodeRegistryClient()

    async def query(instance: RedisServerClient) -> HeartbeatReply:
        reply = await HeartbeatSender(instance, compatibility_key(config)).query(REQUEST_TIMEOUT_NS)
        registry.update(instance.name, await registry_client.read(instance), now_ns())
        return reply

    return NodeAndRedisSnapshot(config, registry, asyncio.run(request_all(config, query)), requested_at_ns)


def change_blockers(
    own: QuorumCompatibilityKey,
    voters: JointQuorum,
    stored: Mapping[str, QuorumCompatibilityKey | None],
    nodes: Mapping[str, NodeRegistryEntry],
    wall_ms: int,
) -> list[str]:
    """Return the reasons why the next step of a quorum change must wait.

    `own` and `voters` are the settings and Redis server lists of the current step. `stored` contains the
    settings found on each server that replied, and `nodes` contains each node's registration.
    """
    found = []
    ours = [name for name, theirs in stored.items() if theirs == own]
    if voters.spare_votes(ours) < 0:
        found.append(
            f"{format_server_share(len(ours), len(voters.instances), 'store')} settings version "
            f"{own.generation}: a leader with that version must renew its lease on "
            f"{-voters.spare_votes(ours)} more"
        )
    for node, entry in sorted(nodes.items()):
        if entry.generation != own.generation:
            is_ahead = entry.generation > own.generation
            remedy = " already: repeat the change on this node" if is_ahead else ": repeat the change there"
            found.append(
                f"node {node} uses settings version {entry.generation}{remedy}, "
                f"or if it is gone for good, `leader forget {name_argument(node)}`"
            )
    return found or _old_claim_blockers(own, voters, nodes, wall_ms)


def _old_claim_blockers(
    own: QuorumCompatibilityKey, voters: JointQuorum, nodes: Mapping[str, NodeRegistryEntry], wall_ms: int
) -> list[str]:
    """Return a reason to wait if it is too early to stop using the old Redis servers.

    Job runs and leases from before the quorum change are recorded only on the old servers. Recent records
    are still needed: they prevent duplicate runs, and a killed leader's jobs run until its lease expires.
    """
    if len({frozenset(names) for names in voters.lists}) == 1 or not nodes:
        return []
    node, entry = max(nodes.items(), key=lambda item: item[1].started_ms)
    ran_ms, needed_ms = max(0, wall_ms - entry.started_ms), max(DEFAULT_GAP_MS, own.watched_lease_ms)
    if ran_ms >= needed_ms:
        return []
    ran = format_duration(ran_ms // 1000 * 1000)
    message = (
        f"node {node} has used settings version {own.generation} for only {ran}: earlier job runs are "
        f"recorded only on the old servers, so wait for {format_duration(needed_ms)}"
    )
    return [message]
