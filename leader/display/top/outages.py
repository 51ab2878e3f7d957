"""The losses and returns of nodes and Redis servers, found by comparing the agent's successive statuses.

The agent keeps no history of them. But its status says since when a node or a server has been silent, so an
outage that lasts when `top` starts gets its true time. One that ended before that is unknown.
"""

from collections import deque
from collections.abc import Iterable
from enum import StrEnum
from typing import NamedTuple

from leader.base.snapshot import ClusterStatusView, RedisServerView

MAX_CHANGES = 500


class ChangeKind(StrEnum):
    """What happened. The values are shown in the column EVENT."""

    NODE_SILENT = "node-silent"
    NODE_STOPPED = "node-stopped"
    NODE_LEFT = "node-left"
    """It is no longer listed, and the agent does not report it as stopped."""
    NODE_JOINED = "node-joined"
    NODE_BACK = "node-back"
    SERVER_LOST = "server-lost"
    """It does not respond, or responds with errors."""
    SERVER_BACK = "server-back"


class AvailabilityChange(NamedTuple):
    """The loss or the return of one node or server. A silence is dated to the last sign of life."""

    at_ms: int
    kind: ChangeKind
    name: str


class OutageTracker:
    """Collects the `changes` since `started_ms`, the time of the first status."""

    def __init__(self) -> None:
        self.started_ms = 0
        self.changes: deque[AvailabilityChange] = deque(maxlen=MAX_CHANGES)
        self._is_node_up: dict[str, bool] = {}
        self._is_server_up: dict[str, bool] = {}
        self._nodes_unsure_until_ms = self._servers_unsure_until_ms = 0

    def observe(self, view: ClusterStatusView, now_ms: int, *, was_offline: bool) -> None:
        """Compare a status with the last one. `was_offline` means that the agent did not answer in between.

        An agent that has just restarted or was frozen has not heard from any server yet. And when a majority
        returns, the other nodes look silent until their next heartbeat. So for one lease afterwards, only
        returns count. A real loss in that time is recorded a little later, and still with its true time.
        """
        is_first = not self.started_ms
        self.started_ms = self.started_ms or now_ms
        if was_offline and not is_first:
            self._nodes_unsure_until_ms = self._servers_unsure_until_ms = now_ms + view.lease_ms
        self._observe_servers(view, now_ms)
        if view.tolerates < 0:  # the other nodes' states are unknown
            self._nodes_unsure_until_ms = now_ms + view.lease_ms
        else:
            self._observe_nodes(view, now_ms, is_first=is_first)

    def _observe_servers(self, view: ClusterStatusView, now_ms: int) -> None:
        """Record each server's loss or return. `was_up` is None for a server that has not been seen yet."""
        for server in view.instances:
            was_up = self._is_server_up.get(server.name)
            loss = _server_loss(server, view.lease_ms, now_ms)
            # An agent that has just come back has not heard from any server yet, so this may be no real loss.
            if loss and now_ms < self._servers_unsure_until_ms:
                continue
            # A server that is down at first sight gets an event only if it is known when that began.
            # If it is not, the loss is dated `now_ms`.
            if loss and (was_up or (was_up is None and loss.at_ms < now_ms)):
                self.changes.append(loss)
            elif not loss and was_up is False:
                self.changes.append(AvailabilityChange(now_ms, ChangeKind.SERVER_BACK, server.name))
            self._is_server_up[server.name] = loss is None

    def _observe_nodes(self, view: ClusterStatusView, now_ms: int, *, is_first: bool) -> None:
        """Record the other nodes that have come back or joined, and then those that are gone.

        Just after an outage, live nodes may look silent, so losses count only once this node is sure again.
        """
        up = [node.name for node in view.nodes if node.name != view.node and node.seen_ms_ago < view.lease_ms]
        is_sure = now_ms >= self._nodes_unsure_until_ms
        for name in up:
            if self._is_node_up.get(name) is False:
                self.changes.append(AvailabilityChange(now_ms, ChangeKind.NODE_BACK, name))
            # A node that appears in the first status, or just after an outage, may have been there all along.
            elif name not in self._is_node_up and is_sure and not is_first:
                self.changes.append(AvailabilityChange(now_ms, ChangeKind.NODE_JOINED, name))
        if is_sure:
            self._is_node_up = dict.fromkeys(self._observe_node_losses(view, now_ms, up), False)
        self._is_node_up |= dict.fromkeys(up, True)

    def _observe_node_losses(self, view: ClusterStatusView, now_ms: int, up: Iterable[str]) -> set[str]:
        """Return the nodes that are down, and record those that were not down before.

        The most specific kind wins: a node that is no longer listed has left, unless it is known as stopped.
        """
        losses = {name: (ChangeKind.NODE_LEFT, 0) for name, was_up in self._is_node_up.items() if was_up}
        others = (node for node in view.nodes if node.name != view.node)
        losses |= {node.name: (ChangeKind.NODE_SILENT, node.seen_ms_ago) for node in others}
        losses |= {node.name: (ChangeKind.NODE_STOPPED, node.ms_ago) for node in view.stopped}
        down = losses.keys() - up  # so far, `losses` also has the nodes that are fine
        for name in sorted(down):
            if self._is_node_up.get(name) is not False:  # it was up, or is seen for the first time
                kind, ms_ago = losses[name]
                self.changes.append(AvailabilityChange(now_ms - ms_ago, kind, name))
        return down


def _server_loss(server: RedisServerView, lease_ms: int, now_ms: int) -> AvailabilityChange | None:
    """Describe a server that is down. One failed request is no loss, but half a lease of them is."""
    silence_ms = server.answered_ms_ago
    is_silent = silence_ms is not None and 2 * silence_ms >= lease_ms
    if server.votes and not (server.problem and is_silent):
        return None
    return AvailabilityChange(now_ms - (silence_ms or 0) * is_silent, ChangeKind.SERVER_LOST, server.name)
