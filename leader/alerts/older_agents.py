"""All that alerting does for the agents of releases up to 0.5.

Such an agent resolves every alert whose problem it does not detect, even one of a kind that it does not know.
So each of these releases put its new kinds into a table that the earlier ones do not read, and published a
feature for that table. Later agents publish the kinds that they detect, and leave all other alerts alone.
They share the table `AlertTable.CURRENT`, and a new kind needs nothing here.
"""

from leader.model.cluster_state import ClusterState
from leader.model.job_history import UNCALLED_NONCE_PREFIX
from leader.problems.kinds import FAILURE_KINDS, AlertTable
from leader.problems.model import Problem

TABLE_FEATURES = {AlertTable.V2: "safeguards", AlertTable.V3: "alerts-v3", AlertTable.V4: "alerts-v4"}


def reads_table(state: ClusterState, older_node: str, table: AlertTable) -> bool:
    """Return whether an older agent reads a table, and so detects the kinds in it."""
    return table is AlertTable.V1 or TABLE_FEATURES.get(table) in state.older_features[older_node]


def is_sent_by_first_release(state: ClusterState, problem: Problem) -> bool:
    """Return whether a leader of 0.1, which shares no alerts, reports this failure itself."""
    is_called_run = problem.kind in FAILURE_KINDS and not problem.run.startswith(UNCALLED_NONCE_PREFIX)
    return is_called_run and state.leader_of(problem.election) in state.outdated_nodes


def may_join_recoveries(state: ClusterState) -> bool:
    """Return whether no live node sends the recovery of its local problem by itself, as up to 0.4."""
    return all(
        reads_table(state, node, AlertTable.V4) for node in state.older_features if node in state.alive
    )
