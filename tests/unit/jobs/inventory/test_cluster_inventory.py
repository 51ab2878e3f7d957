"""The exchange of inventories between nodes, through one server that keeps hashes in memory."""

import asyncio
from collections import defaultdict
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import SECOND_NS
from leader.config.load import from_document
from leader.jobs.inventory import cluster_inventory
from leader.jobs.inventory.cluster_inventory import ClusterCrontabInventory
from leader.jobs.inventory.wire import digest_of, encode_inventory
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.redis_client.failures import RedisFailure, RedisFailureKind, RedisNoReplyError
from leader.redis_client.keyspace import inventory_keys

LEASE_S = 10
SYNC_INTERVAL_S = 6 * LEASE_S
VALUES, INDEX = inventory_keys("prod")


def inventory(job):
    """Return the inventory of a node with one job."""
    return CrontabInventory((GuardedCrontabLine(job),))


def digest(job):
    """Return the digest of that inventory."""
    return digest_of(encode_inventory(inventory(job)))


class Server:
    """A Redis server's hashes, and its worker."""

    name = "r1"

    def __init__(self):
        self.instance, self.hashes, self.synced_at, self.writes = self, defaultdict(dict), [], 0

    async def exchange_bulk(self, exchange, _timeout_ns):
        return await exchange(self)

    async def execute_pipeline(self, *commands):
        self.synced_at.append(round(asyncio.get_running_loop().time()))
        return [await self.execute(*command) for command in commands]

    async def execute(self, command, key, *fields):
        stored = self.hashes[key]
        match command:
            case "HEXISTS":
                return int(fields[0] in stored)
            case "HGETALL":
                return [*item for item in stored.items()]
            case "HGET":
                return stored.get(fields[0])
            case "HSET":
                stored[fields[0]] = fields[1]
                self.writes += 1
            case "HDEL":
                self.hashes[key] = {name: value for name, value in stored.items() if name not in fields}
        return 1

    def store(self, job):
        self.hashes[VALUES][digest(job)], self.hashes[INDEX][digest(job)] = (
            encode_inventory(inventory(job)),
            "",
        )


class Node:
    """Node a, which is also its own local inventory and registry."""

    def __init__(self, server):
        quorum = {"instances": ["redis://r1"], "lease": f"{LEASE_S}s"}
        config = from_document({"cluster": "prod", "quorum": quorum}, "leader.toml", node="a")
        self.current, self.text, self.listeners, self.entries = NodeCronSnapshot("a"), "", [], {}
        self.exchange, self.changes = ClusterCrontabInventory(config, self, self, {"r1": server}), []
        self.exchange.listeners.append(lambda: self.changes.append(self.jobs()))

    def nodes(self):
        now = clock.now_ns()
        return {name: (now - silent_s * SECOND_NS, entry) for name, (silent_s, entry) in self.entries.items()}

    def scan(self, job):
        self.text = encode_inventory(inventory(job))
        self.current = NodeCronSnapshot("a", NodeCronStatus(digest(job)), inventory(job))
        for listener in self.listeners:
            listener()

    def register(self, name, job, silent_s=0):
        status = None if job is None else NodeCronStatus(digest(job) if job else "", changed_ms=len(job))
        self.entries[name] = silent_s, SimpleNamespace(cron=status)

    async def wait(self, seconds=1):
        """Read the registry once a second."""
        for _ in range(seconds):
            self.exchange.on_registry_read()
            await asyncio.sleep(1)

    def jobs(self):
        return {name: "".join(it.job for it in node.lines()) for name, node in self.exchange.nodes().items()}


@pytest.fixture
def server():
    """Provide an empty server."""
    return Server()


@pytest.fixture
async def node(server, virtual_clock, monkeypatch):  # noqa: ARG001 - the waits are virtual
    """Provide a node that syncs, before its first scan."""
    monkeypatch.setattr(cluster_inventory, "responding_workers", lambda workers, _now: workers.values())
    node = Node(server)
    task = asyncio.create_task(node.exchange.run())
    yield node
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


@pytest.mark.parametrize("lost", [VALUES, INDEX])
async def test_own_inventory_is_published_once_and_restored_after_a_loss(node, server, lost):
    """Nothing is sent before the first scan."""
    await node.wait(5)
    node.scan("own")
    await node.wait(SYNC_INTERVAL_S + 1)
    assert (server.synced_at, server.writes) == ([5, 65], 2)
    server.hashes[lost].clear()
    await node.wait(SYNC_INTERVAL_S)
    assert (server.hashes[VALUES], list(server.hashes[INDEX])) == (
        {digest("own"): node.text},
        [digest("own")],
    )


async def test_other_nodes_share_the_inventory_of_their_digest(node, server):
    """Subscribers hear only of changes. The node's own entry in the registry is older than its scan."""
    node.scan("own")
    server.store("other")
    for name, job in {"a": "other", "b": "own", "c": "other", "unscanned": "", "old": None}.items():
        node.register(name, job)
    await node.wait(5)
    assert node.jobs() == {"a": "own", "b": "own", "c": "other", "unscanned": "", "old": ""}
    assert [change.get("c") for change in node.changes] == [None, "", "other"]
    assert not any(each.status.is_stale for each in node.exchange.nodes().values())


async def test_previous_lines_are_stale_until_the_new_ones_arrive(node, server):
    """The retries back off, and a new digest resets that."""
    node.scan("own")
    node.register("b", "own")
    await node.wait(1)
    node.register("b", "edited")
    await node.wait(130)
    stale = NodeCronStatus(digest("own"), changed_ms=3, is_stale=True)
    assert (node.jobs()["b"], node.exchange.nodes()["b"].status) == ("own", stale)
    assert server.synced_at == [0, 1, 2, 4, 8, 16, 32, 64, 124]
    node.register("b", "again")
    await node.wait(1)
    server.store("again")
    await node.wait(1)
    assert (node.jobs()["b"], node.exchange.nodes()["b"].status.is_stale) == ("again", False)


async def test_corrupt_inventory_is_deleted_so_that_its_node_writes_it_again(node, server):
    """A node that has not scanned yet fetches too."""
    server.hashes[VALUES][digest("other")] = encode_inventory(inventory("forged"))
    node.register("b", "other")
    await node.wait()
    assert (node.jobs()["b"], server.hashes[VALUES]) == ("", {})


async def test_inventory_is_deleted_once_two_syncs_have_found_it_unused(node, server):
    """Its node may have published it just before registering."""
    server.store("unused")
    server.store("other")
    node.register("b", "other")
    node.scan("own")
    await node.wait(2)
    assert digest("unused") in server.hashes[VALUES]
    await node.wait(SYNC_INTERVAL_S)
    assert server.hashes[VALUES].keys() == server.hashes[INDEX].keys() == {digest("own"), digest("other")}


@pytest.mark.parametrize(("silent_s", "kept"), [(2 * LEASE_S, "old"), (2 * LEASE_S + 1, "new")])
async def test_full_cache_evicts_only_for_a_node_that_was_alive_clearly_later(
    node, server, monkeypatch, silent_s, kept
):
    """The cache has room for two."""
    monkeypatch.setattr(cluster_inventory, "MAX_CACHED_BYTES", 2 * len(encode_inventory(inventory("old"))))
    node.scan("own")
    for job in ("old", "new", "big", "end"):
        server.store(job)
    node.register("b", "old", silent_s)
    node.register("c", "big")
    node.register("e", "end", 1000)
    await node.wait()
    node.register("d", "new")
    await node.wait()
    assert set(node.jobs().values()) == {"own", "big", kept, ""}


async def test_failed_upload_is_retried_with_backoff(node, server):
    """No other node's inventory is missing, which would cause a retry too."""
    attempts = []

    async def time_out(*_):
        attempts.append(round(asyncio.get_running_loop().time()))
        raise RedisNoReplyError(RedisFailure(RedisFailureKind.TIMEOUT, "no reply"))

    server.exchange_bulk = time_out
    node.scan("own")
    await node.wait(8)
    assert attempts == [0, 1, 3, 7]


async def test_inventory_that_no_node_uses_is_dropped_from_memory(node, server):
    """So it has to be fetched again if a node returns with it."""
    server.store("other")
    node.register("b", "other")
    await node.wait()
    node.entries.clear()
    await node.wait()
    server.hashes.clear()
    node.register("b", "other")
    await node.wait()
    assert node.jobs()["b"] == ""


async def test_status_of_a_node_is_known_before_its_first_scan(node):
    """Its settings can be compared already."""
    status = NodeCronStatus(settings_digest="abcd")
    node.entries["b"] = 0, SimpleNamespace(cron=status)
    await node.wait()
    assert node.exchange.nodes()["b"] == NodeCronSnapshot("b", status)


async def test_evicted_node_stays_listed_and_the_others_keep_their_lines(node, server, monkeypatch):
    """The inventory for which it made room has not been uploaded yet."""
    monkeypatch.setattr(cluster_inventory, "MAX_CACHED_BYTES", 2 * len(encode_inventory(inventory("old"))))
    for name, job, silent_s in (("b", "old", 1000), ("c", "big", 0)):
        server.store(job)
        node.register(name, job, silent_s)
    await node.wait()
    node.register("c", "new")
    node.register("d", "big")
    await node.wait()
    assert node.jobs() == {"a": "", "b": "", "c": "big", "d": "big"}
