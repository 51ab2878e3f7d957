"""Publish this node's inventory and collect those of the other nodes.

Registrations carry only a digest, so nodes with the same crontabs fetch nothing and share one inventory.
"""

import asyncio
import contextlib
import math
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial

from leader.base import clock
from leader.base.durations import MILLISECOND_NS
from leader.config.model import Config
from leader.election.worker import RedisElectionWorker, responding_workers
from leader.jobs.inventory.local_inventory import LocalCrontabInventory
from leader.jobs.inventory.store import RedisCronInventoryStore
from leader.jobs.inventory.wire import decode_inventory
from leader.membership.registry import NodeRegistry
from leader.model.inventory import CrontabInventory
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.redis_client.failures import RedisNoReplyError, RedisRefusalError

SYNC_INTERVAL_LEASES = 6
"""How often to restore a lost inventory and to delete unused ones."""
MAX_CACHED_BYTES = 8_000_000
"""The limit for other nodes' encoded inventories together. The most recently seen nodes come first."""


class ClusterCrontabInventory:
    """The crontab lines that use `leader` on every registered node, exchanged through Redis."""

    def __init__(
        self,
        config: Config,
        local: LocalCrontabInventory,
        registry: NodeRegistry,
        workers: Mapping[str, RedisElectionWorker],
    ) -> None:
        self._local = local
        self._registry = registry
        self._workers = workers
        self._stores = {name: RedisCronInventoryStore(config.cluster) for name in workers}
        self._lease_ns = config.quorum.held_lease_ms * MILLISECOND_NS
        self._statuses: dict[str, NodeCronStatus | None] = {}
        self._nodes = {local.current.node: local.current}
        self._cache: dict[str, tuple[CrontabInventory | None, int]] = {}
        """Each inventory in use and its encoded size, by digest; None if this version cannot read it."""
        self._digests: set[str] = set()
        self.listeners: list[Callable[[], None]] = []
        """Callbacks for changes to any node's crontab lines or cron status."""
        self._sync_requested = asyncio.Event()
        self._sync_at = 0
        self._retry_ns = 0
        local.listeners.append(self._rebuild)

    def nodes(self) -> Mapping[str, NodeCronSnapshot]:
        """Return the cron jobs and cron status of this node and of every registered node, alive or not."""
        return self._nodes

    def on_registry_read(self) -> None:
        """Update the other nodes' cron status from the node registry, and start a Redis sync if due.

        The registry is read regularly, so syncing needs no timer of its own.
        """
        own = self._local.current.node
        statuses = {node: entry.cron for node, (_, entry) in self._registry.nodes().items() if node != own}
        if statuses != self._statuses:
            self._statuses = statuses
            self._rebuild()
        if self._digests and clock.now_ns() >= self._sync_at:
            self._sync_requested.set()

    async def run(self) -> None:
        """Sync with the Redis servers on request, retrying with exponential backoff, until cancelled."""
        interval_ns = SYNC_INTERVAL_LEASES * self._lease_ns
        while True:
            await self._sync_requested.wait()
            self._sync_requested.clear()
            self._sync_at = clock.now_ns() + interval_ns
            for worker in responding_workers(self._workers, clock.now_ns()):
                with contextlib.suppress(RedisNoReplyError, RedisRefusalError):
                    await self._sync(worker)
            published = {store.published for store in self._stores.values()}
            if published != {self._local.current.status.digest} or self._digests - self._cache.keys():
                self._retry_ns = min(interval_ns, 2 * self._retry_ns or self._lease_ns // 10)
                self._sync_at = clock.now_ns() + self._retry_ns

    async def _sync(self, worker: RedisElectionWorker) -> None:
        """Exchange crontab inventories with one Redis server.

        Upload this node's inventory, and download the other nodes' inventories that are not cached yet.
        """
        # An inventory is one value of up to a megabyte, so a slow link needs much longer than for a page.
        store, timeout_ns = self._stores[worker.name], SYNC_INTERVAL_LEASES * self._lease_ns
        if own := self._local.current.status.digest:
            publish = partial(store.publish, own, self._local.text, self._digests)
            await worker.instance.exchange_bulk(publish, timeout_ns)
        for digest in sorted(self._digests - self._cache.keys(), key=self._silences_ns().__getitem__):
            if not self._make_room(digest):
                return
            if text := await worker.instance.exchange_bulk(partial(store.fetch, digest), timeout_ns):
                self._cache[digest] = decode_inventory(text), len(text)
                self._rebuild()

    def _silences_ns(self) -> defaultdict[str, float]:
        """Return for how long no node with each digest has been alive. It is 0 for a live node's."""
        silences, now = defaultdict[str, float](lambda: math.inf), clock.now_ns()
        for seen_at, entry in self._registry.nodes().values():
            if entry.cron:
                silence_ns = max(0, now - seen_at - self._lease_ns)
                silences[entry.cron.digest] = min(silences[entry.cron.digest], silence_ns)
        return silences

    def _make_room(self, digest: str) -> bool:
        """Evict the inventories of nodes that died earlier, if necessary; return whether there is room."""
        while sum(size for _, size in self._cache.values()) >= MAX_CACHED_BYTES:
            silences = self._silences_ns()
            oldest = max((each for each, (_, size) in self._cache.items() if size), key=silences.__getitem__)
            if silences[oldest] <= silences[digest] + self._lease_ns:  # each server has slightly other times
                return False
            del self._cache[oldest]
            # Otherwise `_resolve` would keep the evicted lines in memory.
            self._nodes = {name: node for name, node in self._nodes.items() if node.status.digest != oldest}
            self._rebuild()
        return True

    def _rebuild(self) -> None:
        own = self._local.current
        digests = {status.digest for status in (own.status, *self._statuses.values()) if status} - {""}
        if digests - self._digests:
            self._retry_ns = 0
            self._sync_requested.set()
        self._digests = digests
        self._cache[own.status.digest] = own.inventory, 0
        self._cache = {digest: cached for digest, cached in self._cache.items() if digest in digests}
        others = {node: self._resolve(node, status) for node, status in self._statuses.items()}
        self._nodes = {own.node: own, **others}
        for callback in self.listeners:
            callback()

    def _resolve(self, node: str, status: NodeCronStatus | None) -> NodeCronSnapshot:
        """Combine a node's published cron status with its cached crontab lines.

        If the node's latest lines have not been downloaded yet, use its previous lines and mark them stale.
        """
        if status is None or not status.digest:
            return NodeCronSnapshot(node, status or NodeCronStatus())
        previous = self._nodes.get(node) or NodeCronSnapshot(node)
        inventory, _ = self._cache.get(status.digest, (None, 0))
        if inventory is not None:
            return previous.updated(status, inventory)
        digest, changed_ms = previous.status.digest, previous.status.changed_ms
        return replace(previous, status=replace(status, digest=digest, changed_ms=changed_ms, is_stale=True))
