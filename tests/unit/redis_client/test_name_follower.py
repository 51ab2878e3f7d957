"""An agent leaves its only server when the host name moves, and never leaves a server of a quorum."""

import asyncio
import socket
from contextlib import asynccontextmanager, contextmanager
from itertools import cycle

import pytest

from leader.config.load import from_document
from leader.election.heartbeat import HeartbeatSender
from leader.election.rules.calls import run_id_of
from leader.redis_client.client import RedisServerClient
from leader.redis_client.factory import make_instances
from leader.redis_client.resolver import CachingDnsResolver
from tests.integration.instances_on_servers import CONFIGURATION, TIMEOUT_NS, admin
from tests.support.agents import quorum_of
from tests.support.polling import eventually
from tests.support.ports import free_port
from tests.unit.redis_client.fake_resolver import FakeResolver

OLD, OLD_ALIAS, NEW = "127.0.0.11", "127.0.0.21", "127.0.0.12"


class Servers:
    """Two primaries on one port, of which the old one has two addresses, and the resolver of their name."""

    def __init__(self, old, new, port: int) -> None:
        self.old, self.new, self.url = old, new, f"redis://primary.test:{port}"
        self.dns = FakeResolver()
        self.dns.addresses = [OLD]

    def client(self, *others: str, previous: list[str] | None = None) -> RedisServerClient:
        """Return the client that an agent has for the name, if `others` are listed too."""
        quorum = {"instances": [self.url, *others], "lease": "50s"}
        if previous:
            quorum |= {"generation": 2, "previous": {"instances": previous, "lease": "50s"}}
        return make_instances(from_document({"cluster": "test", "quorum": quorum}, "test"))[0]

    async def heartbeat(self, client: RedisServerClient) -> str:
        """Send a heartbeat, and return which server has answered."""
        reply = await HeartbeatSender(client, CONFIGURATION).query(TIMEOUT_NS)
        return "old" if run_id_of(reply.process) == admin(self.old, "INFO")["run_id"] else "new"


@contextmanager
def server_at(port: int, *addresses: str):
    """Run a server that also has a Unix socket for the test."""
    with quorum_of(1, options=["--port", str(port), "--bind", *addresses]) as server:
        yield server


@pytest.fixture
def servers(monkeypatch):
    """Provide the servers, with the name at the old one."""
    port = free_port()
    with server_at(port, OLD, OLD_ALIAS) as old, server_at(port, NEW) as new:
        started = Servers(old, new, port)
        monkeypatch.setattr(socket, "getaddrinfo", started.dns.getaddrinfo)
        yield started
        started.dns.may_reply.set()


@asynccontextmanager
async def closing(client: RedisServerClient):
    """Close the client after the block."""
    try:
        yield client
    finally:
        await client.close()


async def test_first_heartbeat_after_a_move_and_all_other_connections_go_to_the_new_server(servers):
    """The old server keeps answering."""
    async with closing(servers.client()) as client:
        listener = asyncio.create_task(client.subscribe({"channel": lambda _: None}))
        assert await servers.heartbeat(client) == "old"
        await client.exchange_bulk(lambda connection: connection.execute("PING"))
        await eventually(lambda: admin(servers.old, "PUBSUB", "CHANNELS") == ["channel"])
        servers.dns.addresses = [NEW]
        assert await servers.heartbeat(client) == "new"
        await client.exchange_bulk(lambda connection: connection.execute("SET", "bulk", "1"))
        await eventually(lambda: admin(servers.new, "PUBSUB", "CHANNELS") == ["channel"])
        listener.cancel()
    assert admin(servers.new, "GET", "bulk") == "1"


async def test_connection_that_was_opening_during_a_move_carries_no_heartbeat(servers):
    """A stalled server completes the attempt only after the name has moved."""
    async with closing(servers.client()) as client:
        servers.old.hang(0)
        heartbeat = asyncio.create_task(servers.heartbeat(client))
        await eventually(lambda: client._connector.phase == "answering")
        servers.dns.addresses = [NEW]
        await client.refresh_address()
        servers.old.resume(0)
        assert await heartbeat == "new"


@pytest.mark.parametrize(
    ("is_changing", "server"), [(False, "old"), (True, "new")], ids=["quorum", "change from a single server"]
)
async def test_server_is_left_only_if_it_is_a_majority_on_its_own(servers, is_changing, server):
    """In a quorum, a wrong answer must not take a healthy server away."""
    others = "redis://second.test", "redis://third.test"
    async with closing(servers.client(*others, previous=[servers.url] if is_changing else None)) as client:
        await servers.heartbeat(client)
        servers.dns.addresses = [NEW]
        assert await servers.heartbeat(client) == server


async def test_each_address_of_the_same_server_costs_one_reconnect(servers, monkeypatch):
    """The answers alternate, so a lookup for the new connection would return the known address again."""
    answers = cycle([OLD, OLD_ALIAS])
    monkeypatch.setattr(CachingDnsResolver, "_look_up", lambda _self: (next(answers),))
    async with closing(servers.client()) as client:
        for _ in range(20):
            assert await servers.heartbeat(client) == "old"
        assert admin(servers.old, "INFO", "commandstats")["cmdstat_client|setname"]["calls"] == 2


@pytest.mark.parametrize("fault", ["fails", "hangs"])
async def test_broken_lookup_keeps_the_last_answer(servers, fault):
    """A late answer still counts, from the next request on."""
    async with closing(servers.client()) as client:
        await servers.heartbeat(client)
        servers.dns.addresses = [NEW]
        if fault == "fails":
            servers.dns.error = socket.gaierror(socket.EAI_AGAIN, "Temporary failure")
        else:
            servers.dns.may_reply.clear()
        assert await servers.heartbeat(client) == "old"
        servers.dns.error = None
        servers.dns.may_reply.set()
        await client._connector._resolver._start_lookup()
        assert await servers.heartbeat(client) == "new"
