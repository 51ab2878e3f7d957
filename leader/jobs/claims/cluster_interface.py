"""The queries about leadership, Redis servers and live nodes that claims need from the rest of the agent."""

from collections.abc import Mapping
from typing import Protocol

from leader.election.rules.calls import LeaseHolder, LeaseRecord, LeaseRecordVersion
from leader.election.rules.events import Instant
from leader.model.former_runs import FormerRuns
from leader.model.runs import JobKey


class ClaimClusterView(Protocol):
    """The cluster as the claims see it now. No method depends on a feature."""

    def holder(self, election: str) -> LeaseHolder | None:
        """Return this node's holder, or None if it does not lead the election."""

    def responding(self) -> frozenset[str]:
        """Return the names of the Redis servers that respond."""

    def recreated_records(self) -> frozenset[tuple[str, LeaseRecordVersion | str]]:
        """Return the servers that have lost their data, each with the version of its fresh lease record.

        A cluster's only server is also listed with its run ID. A node that reaches it late after a failover
        finds no fresh record any more.
        """

    def single_server_records(self) -> Mapping[str, tuple[LeaseRecord, Instant]]:
        """Return each election's lease record and since when it is unchanged, or nothing in a quorum."""

    def registered_at(self, node: str, run_id: str) -> Instant | None:
        """Return when a node last registered, if it then said that it reaches the server with this run ID."""

    def alive(self) -> frozenset[str]:
        """Return this node, and the registered nodes that were seen within the last lease."""

    def recently_seen(self) -> frozenset[str]:
        """Return the nodes on which a job may still be running, even if their agent is silent."""

    def is_run_of_namesake(self, nonce: str) -> bool:
        """Return whether a run under this node's name belongs to another agent with the same name."""

    def has_run_from_former_line(self, key: JobKey, tick_ms: int) -> bool:
        """Return whether the leader runs a call's job from a line that this node has already replaced."""

    def former_runs(self) -> FormerRuns:
        """Return what is known about the last minute of this node's former cluster, if it has moved."""

    def was_left_to_former_cluster(self, tick_ms: int) -> bool:
        """Return whether this node has moved, and its former cluster may have started the run of a call."""
