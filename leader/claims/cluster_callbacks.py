"""The queries about leadership, Redis servers and live nodes that claims need from the rest of the agent."""

from collections.abc import Callable

from leader.base.immutable import immutable
from leader.election.rules.calls import LeaseHolder, LeaseRecordVersion


@immutable
class ClusterStateCallbacks:
    """Callbacks that give the job coordinator the current cluster state.

    They report this node's leadership, which Redis servers respond or have lost their data, and which nodes
    are alive or were seen recently.
    """

    holder: Callable[[str], LeaseHolder | None]
    responding: Callable[[], frozenset[str]]
    recreated_records: Callable[[], frozenset[tuple[str, LeaseRecordVersion]]]
    alive: Callable[[], frozenset[str]]
    recently_seen: Callable[[], frozenset[str]]

    def leads(self, election: str) -> bool:
        """Return whether this node leads the election now."""
        return self.holder(election) is not None
