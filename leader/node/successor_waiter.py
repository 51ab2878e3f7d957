"""The wait for a successor, before a leader reloads with a new quorum."""

import asyncio
from collections.abc import Mapping

from leader.base import clock
from leader.base.logs import log
from leader.election.rules.elector import Elector
from leader.election.rules.events import Instant
from leader.membership.registry import NodeRegistry

SUCCESSOR_TIMEOUT_LEASES = 4
"""The timeout for finding a successor, in leases: with several leaders, one must restart first."""


class SuccessorWaiter:
    """Wait until another node can take over as leader, before this one reloads with a new Redis quorum.

    `is_waiting` is published to the other nodes. This keeps two nodes that are both about to reload from
    choosing each other as successor.
    """

    def __init__(
        self, node: str, electors: Mapping[str, Elector], registry: NodeRegistry, lease_ns: int
    ) -> None:
        self.is_waiting = False
        self._node = node
        self._electors = electors
        self._registry = registry
        self._lease_ns = lease_ns

    async def wait(self, watch_ns: int) -> None:
        """Wait until another node is ready to take over each election that this node leads.

        Give up after a timeout, or if no such node is expected. A node is ready once it has observed the
        election for `watch_ns`. Nodes not seen since the wait began are ignored: they may be restarting too.
        """
        started_at, self.is_waiting = clock.now_ns(), True
        since = started_at + self._lease_ns // 3
        while (now := clock.now_ns()) - started_at < SUCCESSOR_TIMEOUT_LEASES * self._lease_ns:
            held = [elector for elector in self._electors.values() if elector.leads(now)]
            if all(elector.has_ready_successor(since, watch_ns, now) for elector in held):
                return
            if not self._expects_successor(since, now):
                return
            if now - started_at < self._lease_ns // 50:
                log.info("the quorum changes: this node remains the leader until another one can take over")
            await asyncio.sleep(self._lease_ns / 1e9 / 50)

    def _expects_successor(self, since: Instant, now: Instant) -> bool:
        """Return whether it is worth waiting for another node to take over as leader.

        Until one lease period after `since`, any recently seen node counts. After that, a node counts only if
        it is eligible to lead, or if it has deregistered and may be restarting.
        """
        nodes = self._registry.nodes()
        others = self._registry.seen_since(now - SUCCESSOR_TIMEOUT_LEASES * self._lease_ns) - {self._node}
        candidates = [node for node in others if node not in nodes or nodes[node][1].contends]
        return bool(candidates if now > since + self._lease_ns else others)
