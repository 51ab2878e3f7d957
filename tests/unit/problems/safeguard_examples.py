"""A cluster whose five safeguards are on, and ways to break it. Node a leads."""

from dataclasses import replace

from leader.model.cluster_state import ClusterState, NodeConditions
from leader.model.inventory import CrontabIssue
from leader.problems.safeguard_rules import CronFailoverCheck, evaluate_safeguards
from leader.problems.safeguards import SafeguardReport
from tests.simulation.alert_cluster import AlertCluster, CronEntry
from tests.unit.display.examples import TERM

UNBLOCKED = CronFailoverCheck(TERM)
UNRESOLVED = CrontabIssue("unresolved", "/etc/cron.d/app", 7)
STOPPED_SPARE = {
    "known_candidates": {"default": {"a": 99, "d": 99}},
    "conditions": {
        "a": NodeConditions(hosts_server=True),
        **dict.fromkeys("bc", NodeConditions(contends=False)),
    },
}
"""Fields of the state in which the agent of d has stopped, and only a can lead."""


def healthy_state(names: str = "ab", seen_by: str = "a") -> ClusterState:
    """Return the state of a cluster with one job."""
    return AlertCluster([CronEntry("sync", 1)], names).state(seen_by)


def report_of(state: ClusterState, check: CronFailoverCheck | None = UNBLOCKED) -> SafeguardReport:
    """Evaluate the safeguards, given the leader's cron failover check."""
    return evaluate_safeguards(state, {"default": check} if check else {})


def with_view(state: ClusterState, **changes: object) -> ClusterState:
    """Change fields of the status."""
    return replace(state, view=replace(state.view, **changes))


def with_node(state: ClusterState, name: str, **changes: object) -> ClusterState:
    """Change one node's entry in the status."""
    return with_view(
        state, nodes=tuple(replace(n, **changes) if n.name == name else n for n in state.view.nodes)
    )


def with_lines(state: ClusterState, names: str, **changes: object) -> ClusterState:
    """Change fields of these nodes' crontab lines."""
    inventories = dict(state.inventories)
    for name in names:
        inventory = inventories[name].inventory
        lines = tuple(replace(line, **changes) for line in inventory.lines)
        inventories[name] = replace(inventories[name], inventory=replace(inventory, lines=lines))
    return replace(state, inventories=inventories)


def with_scan_errors(state: ClusterState, names: str, *errors: CrontabIssue) -> ClusterState:
    """Give these nodes an incomplete scan."""
    old = state.inventories
    new = {
        name: replace(old[name], inventory=replace(old[name].inventory, scan_errors=errors)) for name in names
    }
    return replace(state, inventories={**old, **new})
