"""The queries about leadership, Redis servers and live nodes that claims need from the rest of the agent."""

from typing import Protocol

from leader.election.rules.calls import LeaseHolder, LeaseRecordVersion


class ClaimClusterView(Protocol):
    """The cluster as the claims see it now. No method depends on a feature."""

    def holder(self, election: str) -> LeaseHolder | None:
        """Return this node's holder, or None if it does not lead the election."""

    def responding(self) -> frozenset[str]:
        """Return the names of the Redis servers that respond."""

    def recreated_records(self) -> frozenset[tuple[str, LeaseRecordVersion]]:
        """Return the servers that have lost their data, each with the version of its fresh lease record."""

    def alive(self) -> frozenset[str]:
        """Return this node, and the registered nodes that were seen within the last lease."""

    def recently_seen(self) -> frozenset[str]:
        """Return the nodes on which a job may still be running, even if their agent is silent."""
