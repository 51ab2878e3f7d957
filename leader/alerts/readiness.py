"""How far a node can trust its view of the cluster, which limits what it may do about alerts."""

from enum import IntEnum, auto

from leader.base.durations import MINUTE_MS
from leader.model.cluster_state import ClusterState

BOOT_MINUTES = 5
"""After a boot, the Redis servers and the other nodes may still be starting."""
SETTLE_MINUTES = 1
"""After a start or an outage, the other nodes' runs and inventories take time to arrive."""


class Readiness(IntEnum):
    """The stages after a start or an outage. Each one allows all that the earlier ones allow."""

    OFFLINE = auto()
    """The node has no majority, or its shared records are not synced. It sends only its own problems."""
    CONNECTED = auto()
    """This is the first check with a connection. The registry may not show the correct sender yet."""
    MAY_SEND = auto()
    """The node takes its place in the order of senders."""
    INFORMED = auto()
    """The other nodes' runs and inventories have arrived, so the node may look for missed runs."""
    SETTLED = auto()
    """The connection has lasted for `SETTLE_MINUTES`, so the absence of a problem may resolve its alert."""


class ReadinessTracker:
    """Derives a node's `Readiness` from the state at each check. Times are the machine's uptime."""

    def __init__(self) -> None:
        self.stage = Readiness.OFFLINE
        self.has_seen_outage = False
        """Whether this agent has ever lacked a majority. Unlike the stage, it outlasts a reconnection."""
        self.connected_at: int | None = None
        self.reachable_ms = 0
        """How long at least one Redis server has been responding."""
        self._reachable_at: int | None = None

    def update(self, state: ClusterState, uptime_ms: int) -> None:
        """Set the stage for this check.

        A node that reconnects at 03:00:00 is `CONNECTED` then, `MAY_SEND` at the next check, and `SETTLED`
        from 03:01:00. A check without a majority makes it `OFFLINE` again.
        """
        has_majority = state.view.tolerates >= 0  # the number of further Redis servers that may fail
        is_reachable = any(server.votes for server in state.view.instances)
        self.has_seen_outage |= not has_majority
        self.connected_at = since(self.connected_at, uptime_ms) if has_majority and state.is_synced else None
        self._reachable_at = since(self._reachable_at, uptime_ms) if is_reachable else None
        self.reachable_ms = uptime_ms - since(self._reachable_at, uptime_ms)
        if self.connected_at is None:
            self.stage = Readiness.OFFLINE
        elif self.connected_at == uptime_ms:  # the connection has begun with this check
            self.stage = Readiness.CONNECTED
        elif has_lasted(SETTLE_MINUTES, self.connected_at, uptime_ms):
            self.stage = Readiness.SETTLED
        elif self._has_joined_working_cluster(state, uptime_ms):
            self.stage = Readiness.INFORMED
        else:
            self.stage = Readiness.MAY_SEND

    def _has_joined_working_cluster(self, state: ClusterState, uptime_ms: int) -> bool:
        """Return whether this agent has just started, and already knows all that the other nodes know.

        Such an agent need not settle before it looks for missed runs. If it had to, a replica that is killed
        every 50 seconds would never find one, nor leave its lines on record for its successor.

        The wait is needed only after an outage or a boot. Say that node b started the run of 02:00, and then
        all servers lost their data. If node a reconnects first, it sees no run until b is back as well.

        A replica never counts as booting, because a container's uptime may begin anew at each start.
        """
        if self.has_seen_outage or (is_booting(uptime_ms) and not state.is_replica):
            return False
        return all(node.are_lines_reliable for node in state.live_inventories)


def is_booting(uptime_ms: int) -> bool:
    """Return whether the machine has booted within the last `BOOT_MINUTES`."""
    return uptime_ms < BOOT_MINUTES * MINUTE_MS


def since(began_ms: int | None, uptime_ms: int) -> int:
    """Return when a condition that is true now began, given its start at the last check, if any."""
    return uptime_ms if began_ms is None else began_ms


def has_lasted(minutes: float, since_ms: int | None, uptime_ms: int) -> bool:
    """Return whether a condition has been true for `minutes`. A `since_ms` of None means that it is false."""
    return since_ms is not None and uptime_ms - since_ms >= minutes * MINUTE_MS
