"""The node registry, foreign keys and purging, on real servers."""

import pytest

from leader.admin.reconfigure.purge import purge_server
from leader.base import clock
from leader.election.rules.calls import (
    LeaseState,
    ObserveLease,
    RawNodeRegistryEntry,
)
from leader.membership.client import forget_on_server
from leader.membership.reader import MAX_NODES, MAX_SILENT_NODES
from leader.redis_client.failures import RedisRefusalError
from tests.integration.instances_on_servers import (
    MILLISECOND_NS,
    TIMEOUT_NS,
    LeaseTestClient,
    admin,
    lease_client,
    take,
)
from tests.simulation.instance import ModelInstance, Request
from tests.support.dead_nodes import ABOUT_KEY, NODES_KEY, DeadNode, register
from tests.support.redis_servers import RedisServers

pytestmark = pytest.mark.stage("timing")

DAY_MS = 24 * 3600 * 1000


async def test_registry_stores_each_nodes_text_and_age(client: LeaseTestClient, server: RedisServers) -> None:
    """An empty text keeps the entry, a new text replaces it, and `-` leaves only a tombstone."""
    async with lease_client(server.urls[0], node="n2") as other:
        await other.send(registration="second: {}")
        await client.send(registration="first")
        assert await registry_texts(client) == {"n1": "first", "n2": "second: {}"}
        await other.send()
        await client.send(registration="news")
        assert await registry_texts(client) == {"n1": "news", "n2": "second: {}"}
        assert all(0 <= entry.age_ms < 60_000 for entry in await client.registry())
        await other.send(registration="-")
    assert await registry_texts(client) == {"n1": "news", "n2": ""}
    assert admin(server, "HGETALL", "leader:test:about") == {"n1": "news"}


async def registry_texts(client: LeaseTestClient) -> dict[str, str]:
    """Return each node's registration text."""
    return {entry.node: entry.text for entry in await client.registry()}


async def test_cached_registry_text_is_not_fetched_again(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """The cache is shared between an agent's clients, so long texts add no cost to a heartbeat."""
    await client.send(registration="a" * 9000)
    assert await registry_texts(client) == {"n1": "a" * 9000}
    async with lease_client(server.urls[0]) as another:
        another.registry_client = client.registry_client
        admin(server, "CONFIG", "RESETSTAT")
        assert await registry_texts(client) == await registry_texts(another) == {"n1": "a" * 9000}
    assert "cmdstat_hmget" not in str(admin(server, "INFO", "commandstats"))


async def test_large_registry_is_read_completely_in_batches(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """No reply exceeds the size limit, and no entry is omitted."""
    for number in range(250):
        async with lease_client(server.urls[0], node=f"x{number}") as other:
            await other.send(registration=f"number {number}")
    assert await registry_texts(client) == {f"x{number}": f"number {number}" for number in range(250)}


async def test_forgetting_a_node_leaves_only_a_tombstone(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """The tombstone overrides the node's entries on other servers."""
    await client.send(registration="here")
    assert await forget_on_server(client.instance, "n1", TIMEOUT_NS)
    assert not await forget_on_server(client.instance, "n1", TIMEOUT_NS, 60_000)
    (mark,) = await client.registry()
    assert (mark.node, mark.text) == ("n1", "")
    assert mark.age_ms >= 60_000
    assert admin(server, "KEYS", "*:about") == []


async def test_registry_entry_that_changes_during_a_read_is_not_cached_as_the_earlier_one(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """The index has the digest of the first entry, but the fetch finds the second. Then the first returns."""
    await client.send(registration="first")
    admin(server, "HSET", "leader:test:about", "n1", "second")
    assert await registry_texts(client) == {"n1": "second"}
    admin(server, "HSET", "leader:test:about", "n1", "first")
    assert await registry_texts(client) == {"n1": "first"}


async def test_registry_entry_expires_after_a_day(client: LeaseTestClient, server: RedisServers) -> None:
    """An entry dated in the future, because a clock was set back, is redated to now."""
    now = (await client.send()).wall_ms
    assert abs(now - clock.wall_ms()) < 60_000
    for node, at in (("old", now - DAY_MS - 10), ("recent", now - 1000), ("future", now + 2 * DAY_MS)):
        admin(server, "HSET", "leader:test:nodes", node, f"{at}:s")
        admin(server, "HSET", "leader:test:about", node, "x")
    registry = await client.registry()
    assert [entry.node for entry in registry] == ["future", "recent"]
    assert registry[0] == RawNodeRegistryEntry("future", 0, "x")
    assert 1000 <= registry[1].age_ms < 60_000
    assert admin(server, "HKEYS", "leader:test:about") == ["recent", "future"]
    written = str(admin(server, "HGET", "leader:test:nodes", "future"))
    assert now <= int(written.removesuffix(":s")) <= now + 60_000


def fill_registry(server: RedisServers, count: int) -> list[str]:
    """Register nodes that died a second apart, every other one cleanly; return them, the newest first."""
    now_ms = clock.wall_ms()
    # A node that has left ranks as a minute older.
    nodes = [
        DeadNode(f"x{n}", now_ms - 120_000 - n * 1000 + (0 if n % 2 else 60_000), "text" if n % 2 else "")
        for n in range(count)
    ]
    register(server.urls, nodes)
    return [node.name for node in nodes]


async def test_read_deletes_all_but_the_most_recently_seen_nodes(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """The previous release reads only the first 1,000 names, so no more may remain on the server."""
    dead = fill_registry(server, 2 * MAX_NODES - 1)
    await client.send(registration="me")
    assert admin(server, "HLEN", NODES_KEY) == 2 * MAX_NODES
    kept = {"n1", *dead[: MAX_NODES - 1]}
    assert (await registry_texts(client)).keys() == set(admin(server, "HKEYS", NODES_KEY)) == kept
    assert set(admin(server, "HKEYS", ABOUT_KEY)) == {"n1", *dead[1 : MAX_NODES - 1 : 2]}


@pytest.mark.parametrize(("lease_s", "expected"), [(10, MAX_SILENT_NODES), (3600, 400), (0, 400)])
async def test_agent_reads_the_entries_of_all_live_nodes_but_only_the_latest_silent_ones(
    server: RedisServers, lease_s: int, expected: int
) -> None:
    """The others look as if they had left. With a lease of an hour all are alive, and a command has none."""
    admin(server, "FLUSHALL")
    dead = fill_registry(server, 800)
    async with lease_client(server.urls[0], lease_ns=lease_s * 1000 * MILLISECOND_NS) as client:
        texts = await registry_texts(client)
    assert texts.keys() == set(dead)
    assert {node for node, text in texts.items() if text} == set(dead[1::2][:expected])
    assert admin(server, "HLEN", ABOUT_KEY) == 400


async def test_heartbeat_cuts_a_huge_registry_before_it_is_read(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """The simulation's model keeps the same nodes. A malformed value counts as the oldest."""
    dead = fill_registry(server, 2 * MAX_NODES + 500)
    model = ModelInstance("a")
    for name, value in admin(server, "HGETALL", NODES_KEY).items():
        seen_ms, _, digest = value.partition(":")
        model.registry[name] = int(seen_ms), digest
    admin(server, "HSET", NODES_KEY, "junk", "never")
    reply = await client.send(registration="me")
    model.execute(Request(client.configuration, "n1", (), "me"), reply.wall_ms)
    kept = {"n1", *dead[: MAX_NODES - 1]}
    assert set(admin(server, "HKEYS", NODES_KEY)) == model.registry.keys() == kept
    assert set(admin(server, "HKEYS", ABOUT_KEY)) == {"n1", *dead[1 : MAX_NODES - 1 : 2]}


@pytest.mark.parametrize("command", ["hlen", "hgetall", "hdel"])
async def test_server_votes_although_it_refuses_to_cut_the_registry(
    client: LeaseTestClient, server: RedisServers, command: str
) -> None:
    """Its ACL lacks a command."""
    fill_registry(server, 2 * MAX_NODES + 1)
    admin(server, "ACL", "SETUSER", "default", f"-{command}")
    try:
        assert (await client.send(client.call(ObserveLease()), registration="me")).results
    finally:
        admin(server, "ACL", "SETUSER", "default", "+@all")


@pytest.mark.parametrize("key", ["election:default", "configuration", "nodes"])
async def test_key_of_wrong_type_is_reported_and_nothing_is_written(
    client: LeaseTestClient, server: RedisServers, key: str
) -> None:
    """The key holds a string where a hash is expected."""
    admin(server, "SET", f"leader:test:{key}", "mine")
    with pytest.raises(
        RedisRefusalError, match=f"has another program's data under the key leader:test:{key}; .*DEL"
    ):
        await client.send(client.call(ObserveLease()), registration="me")
    assert admin(server, "KEYS", "*") == [f"leader:test:{key}"]


@pytest.mark.parametrize(
    ("field", "value", "words"),
    [
        ("sequence", "many", "that leader did not write"),
        ("state", "asleep", "that leader did not write"),
        ("format", "2", "upgrade this node"),
    ],
)
async def test_unreadable_lease_record_is_reported_with_its_key(
    client: LeaseTestClient, server: RedisServers, field: str, value: str, words: str
) -> None:
    """This includes a record in a newer format."""
    await client.ask(ObserveLease())
    admin(server, "HSET", "leader:test:election:default", field, value)
    with pytest.raises(RedisRefusalError, match=words) as refused:
        await client.ask(ObserveLease())
    assert "leader:test:election:default" in str(refused.value)


async def test_no_key_has_a_ttl(client: LeaseTestClient, server: RedisServers) -> None:
    """A server's clock must never decide when a lease ends."""
    await take(client, 7)
    await client.send(registration="me")
    keys = admin(server, "KEYS", "*")
    assert isinstance(keys, list)
    assert len(keys) == 4
    for key in keys:
        assert admin(server, "PTTL", str(key)) == -1


async def test_client_reports_server_version_and_round_trip_time(client: LeaseTestClient) -> None:
    """`leader status` displays both."""
    assert (client.instance.server, client.instance.round_trip_ns) == ("", None)
    await client.send()
    assert client.instance.server.startswith(("Valkey ", "Redis "))
    assert 0 < (client.instance.round_trip_ns or 0) < TIMEOUT_NS


async def test_purge_deletes_only_the_clusters_keys(client: LeaseTestClient, server: RedisServers) -> None:
    """Afterwards the server behaves as if it had lost its data."""
    admin(server, "SET", "leader:other:election:default", "theirs")
    await take(client, 7)
    await client.send(registration="me")
    assert await purge_server(client.instance, ["default", "never-held"], TIMEOUT_NS) == 4
    assert admin(server, "KEYS", "*") == ["leader:other:election:default"]
    assert (await client.ask(ObserveLease())).record.state is LeaseState.FRESH
