"""Detection of agents with lower job limits, which also apply to the data on the Redis servers.

An older agent cannot read a larger table of claims, and deletes the shared records that it has no room for.
"""

from collections.abc import Callable, Collection

from leader.claims.runs import CLAIM_TABLE_LIMIT, OLD_CLAIM_TABLE_LIMIT, ClaimTableLimit
from leader.node.membership import NodeRegistry
from leader.node.registry_entry import JOB_CAPACITY, JOB_CONTROL


class OlderAgents:
    """The live nodes whose release has the lower job limits."""

    def __init__(self, node: str, registry: NodeRegistry, alive: Callable[[], Collection[str]]) -> None:
        self._node = node
        self._registry = registry
        self._alive = alive

    def names(self) -> list[str]:
        """Return the sorted names of these nodes."""
        nodes = self._registry.nodes()
        # This node's own entry may be from before its upgrade.
        older = {name for name, (_, entry) in nodes.items() if JOB_CAPACITY not in entry.features}
        older.discard(self._node)
        return sorted(older.intersection(self._alive())) if older else []

    def claim_table_limit(self) -> ClaimTableLimit:
        """Return the limit with which every live agent can read the table of claims."""
        return OLD_CLAIM_TABLE_LIMIT if self.names() else CLAIM_TABLE_LIMIT

    def share_records(self) -> bool:
        """Return whether one of these nodes replicates shared records. Release 0.1 has none."""
        nodes = self._registry.nodes()
        return any(JOB_CONTROL in nodes[name][1].features for name in self.names())
