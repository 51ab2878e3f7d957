"""The wait for the former leader after a cluster's only Redis server has failed over.

Suppose that leader a and the primary are cut off together at 1:59:58. At 2:00, node a still leads, and starts
the run on that primary. Node b's call waits for a server. At 2:00:08 the provider promotes a replica, which
has never heard of the start, and at 2:00:18 b leads there. If b claimed now, the run would start twice.

So a call that the former leader may have served on the old server claims only after that node has registered
on the new one, and has had the time to restore its starts there. After an ordinary failover or a restart of
the server, that takes less time than the election. If a died together with the primary, b cannot tell that
from the split. The run is then missed and reported.

This only ever prevents a start. DESIGN.md says what remains possible, under "One server with replicas".
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from leader.election.rules.calls import LeaseRecord, LeaseState, run_id_of
from leader.election.rules.events import Instant

type RegistrationLookup = Callable[[str, str], Instant | None]
"""Gets a node and a server's run ID. Returns when the node last registered, if it reaches that server."""


@dataclass(slots=True)
class _FormerLeader:
    replaced_at: Instant
    """When this agent first saw the server that replaced the one on which the node led."""
    registered_at: Instant | None = None
    """When the node registered on the current server, or None if it has not been seen there."""


class FormerLeaderTracker:
    """Derive from samples of the only server's lease records which nodes led on a server before it."""

    def __init__(self, node: str, lease_ns: int) -> None:
        self._node = node
        # The former leader looks the name up before each heartbeat, a third of a lease apart. So it may use
        # the old server for that long after this node has left it.
        self._lookup_delay_ns = lease_ns // 2
        # A node names a server in its second registration there, and by then it is restoring its runs.
        self._restore_ns = lease_ns // 5
        self._records: dict[str, LeaseRecord] = {}
        self._former_leaders: dict[tuple[str, str], _FormerLeader] = {}
        """By election and node."""

    def sample(
        self, records: Mapping[str, tuple[LeaseRecord, Instant]], registered_at: RegistrationLookup
    ) -> None:
        """Take in each election's record, with the time at which this agent first saw that version."""
        for election, (record, seen_at) in records.items():
            old, self._records[election] = self._records.get(election, record), record
            # Only the run ID counts. The same server gets a new replication ID with its first replica.
            is_replaced = run_id_of(old.process) != run_id_of(record.process)
            # A released record still names its last holder, but that node starts nothing any more.
            leader = old.holder if old.state is LeaseState.HELD else None
            # This node knows its own starts, so it never waits for itself.
            if is_replaced and leader and leader.node != self._node:
                self._former_leaders[election, leader.node] = _FormerLeader(seen_at)
        for (election, node), former in self._former_leaders.items():
            if former.registered_at is None:
                former.registered_at = registered_at(node, run_id_of(self._records[election].process))

    def awaited_node(self, election: str, called_at: Instant, now: Instant) -> str:
        """Return a former leader that may have started the run of a call without this node knowing, or ""."""
        for (its_election, node), former in self._former_leaders.items():
            # Until its next lookup, the former leader may have served its own call on the old server.
            may_have_started = called_at < former.replaced_at + self._lookup_delay_ns
            has_restored = former.registered_at is not None and now - former.registered_at >= self._restore_ns
            if its_election == election and may_have_started and not has_restored:
                return node
        return ""
