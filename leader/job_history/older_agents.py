"""Detection of agents with lower job limits, which also apply to the data on the Redis servers.

An older agent cannot read a larger table of claims, and deletes the shared records that it has no room for.
"""

from leader.claims.runs import CLAIM_TABLE_LIMIT, OLD_CLAIM_TABLE_LIMIT, ClaimTableLimit
from leader.membership.entry import JOB_CAPACITY, JOB_CONTROL
from leader.model.view import ClusterView


def claim_table_limit(cluster: ClusterView) -> ClaimTableLimit:
    """Return the limit with which every running agent can read the table of claims."""
    return OLD_CLAIM_TABLE_LIMIT if _older_agents(cluster) else CLAIM_TABLE_LIMIT


def older_agent_shares_records(cluster: ClusterView) -> bool:
    """Return whether an agent with the lower limits replicates shared records. Release 0.1 has none."""
    return bool(_older_agents(cluster) & cluster.nodes_with(JOB_CONTROL))


def _older_agents(cluster: ClusterView) -> set[str]:
    older = cluster.nodes_without(JOB_CAPACITY)
    return older & cluster.recently_seen() if older else older
