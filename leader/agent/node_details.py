"""What the screens show about the nodes beyond the status: their further faults, and the stopped ones."""

from collections.abc import Mapping
from operator import attrgetter

from leader.base.snapshot import ClusterStatusView, NodeDetails, NodeFaultView, NodeView, StoppedNodeView
from leader.membership.registry import NodeRegistry
from leader.model.cron_readiness import CronReadiness, cron_faults
from leader.model.node_cron import NodeCronSnapshot
from leader.node.candidate_recorder import CandidateRecorder

MAX_STOPPED_NODES = 20
"""The others are only counted. Replicas get new names at each deploy, and can leave a thousand in a day."""


def read_node_details(
    view: ClusterStatusView,
    registry: NodeRegistry,
    candidates: CandidateRecorder,
    inventories: Mapping[str, NodeCronSnapshot],
) -> NodeDetails:
    """Collect the details of the nodes in `view`, and of those that have left the registry."""
    entries, faults = registry.nodes(), []
    live = {node.name: node for node in view.nodes if node.seen_ms_ago < view.lease_ms}
    for name, node in live.items():
        _, entry = entries[name]
        # A cron fault always gives a reason. Most nodes have none, which saves a loop over their elections.
        states = [fault.state for fault in cron_faults(name, entry.readiness)] if node.reason else []
        if _lacks_cron(node, inventories.get(name)):
            states.append(CronReadiness.NO_DAEMON)
        cron_fault = max(states, key=attrgetter("severity")).value if states else ""
        source = entry.source if entry.source in live else ""
        if cron_fault or entry.disk_fault or source or entry.rivals:
            faults.append(NodeFaultView(name, cron_fault, entry.disk_fault, source, entry.rivals))
    stopped = sorted(
        (ms_ago, name) for name, ms_ago in candidates.stopped_nodes().items() if name != view.node
    )
    listed = tuple(StoppedNodeView(name, ms_ago) for ms_ago, name in stopped[:MAX_STOPPED_NODES])
    return NodeDetails(tuple(faults), listed, len(stopped), dict(registry.server_nodes))


def _lacks_cron(node: NodeView, cron: NodeCronSnapshot | None) -> bool:
    """Return whether a candidate has guarded lines but no cron. It reports that only with `follow_cron`."""
    if cron is None or cron.status.cron_running is not False:
        return False
    return any(priority and cron.has_lines(election) for election, priority in node.priority.items())
