"""What the screens show about the nodes beyond the status: their further faults, and the stopped ones."""

from collections.abc import Mapping
from dataclasses import replace

from leader.base.snapshot import ClusterStatusView, NodeView, StoppedNodeView
from leader.membership.registry import NodeRegistry
from leader.model.cron_readiness import CronReadiness
from leader.model.node_cron import NodeCronSnapshot
from leader.node.candidate_recorder import CandidateRecorder

MAX_STOPPED_NODES = 20
"""The others are only counted. Replicas get new names at each deploy, and can leave a thousand in a day."""


def with_node_details(
    view: ClusterStatusView,
    registry: NodeRegistry,
    candidates: CandidateRecorder,
    inventories: Mapping[str, NodeCronSnapshot],
) -> ClusterStatusView:
    """Add the faults that only the inventories show, the nodes that have left, and the servers' machines."""
    nodes = tuple(
        replace(node, cron_fault=CronReadiness.NO_DAEMON)
        if _lacks_cron(node, inventories.get(node.name))
        else node
        for node in view.nodes
    )
    ages = sorted((ms_ago, name) for name, ms_ago in candidates.stopped_nodes().items() if name != view.node)
    stopped = tuple(StoppedNodeView(name, ms_ago) for ms_ago, name in ages[:MAX_STOPPED_NODES])
    server_nodes = dict(registry.server_nodes)
    return replace(view, nodes=nodes, stopped=stopped, stopped_count=len(ages), server_nodes=server_nodes)


def _lacks_cron(node: NodeView, cron: NodeCronSnapshot | None) -> bool:
    """Return whether a candidate has guarded lines but no cron. It reports that only with `follow_cron`."""
    if cron is None or cron.status.cron_running is not False:
        return False
    return any(priority and cron.has_lines(election) for election, priority in node.priority.items())
