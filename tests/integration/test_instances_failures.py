"""Each error of a real server that cannot vote becomes one message with a working remedy."""

import asyncio
import contextlib
import shutil
from pathlib import Path
from random import Random

import pytest
import redis

from leader.agent.subscription import subscribe_to_cluster
from leader.election.rules.calls import LeaseVerdict, ObserveLease, TakeLease
from leader.redis_client.endpoint import RedisCredentials
from leader.redis_client.error_replies import MINIMAL_ACL, RedisFailureKind
from leader.redis_client.failures import RedisFailure, RedisNoReplyError, RedisRefusalError
from tests.integration.instances_on_servers import (
    CONFIGURATION,
    LeaseTestClient,
    admin,
    holder,
    lease_client,
    servers,
)
from tests.support.polling import eventually
from tests.support.ports import free_port
from tests.support.servers import PROGRAMS

pytestmark = [pytest.mark.stage("timing"), pytest.mark.parametrize("program", PROGRAMS)]

ACL = MINIMAL_ACL.format(cluster="test")
PASSWORD = "s3cret"
AGENT = RedisCredentials("agent", PASSWORD)


async def refusal_failure(client: LeaseTestClient) -> RedisFailure:
    """Send a request that the server must refuse, and return the failure."""
    with pytest.raises(RedisRefusalError) as refused:
        await client.send(client.call(ObserveLease()), registration="me")
    return refused.value.failure


@pytest.fixture
def quorum(program):
    """Run one server."""
    with servers(program) as one:
        yield one


@pytest.fixture
async def client(quorum):
    """Provide a client of that server, which connects at its first request."""
    async with lease_client(quorum.urls[0]) as one:
        yield one


def agent_client(quorum, rights):
    """Create the user `agent` with these ACL rules, and return the context of a client that logs in as it."""
    admin(quorum, "ACL", "SETUSER", "agent", "on", f">{PASSWORD}", *rights)
    return lease_client(quorum.urls[0], credentials=AGENT)


@pytest.mark.parametrize("setting", ["replica-read-only", "replica-serve-stale-data"])
async def test_replica_does_not_vote(quorum, client, setting):
    """A writable replica is found by the script. Without stale data, MASTERDOWN comes before the script."""
    admin(quorum, "CONFIG", "SET", setting, "no")
    admin(quorum, "REPLICAOF", "127.0.0.1", "1")
    assert (await refusal_failure(client)).kind is RedisFailureKind.REPLICA
    if setting == "replica-read-only":
        assert admin(quorum, "DBSIZE") == 0


async def test_redis_cluster_node_does_not_vote(program: str) -> None:
    """It would refuse the keys, or lose them at a fail-over."""
    port = free_port_below(50_000)
    with servers(program, options=("--port", str(port), "--cluster-enabled", "yes")) as quorum:
        async with lease_client(quorum.urls[0]) as client:
            failure = await refusal_failure(client)
    assert failure.kind is RedisFailureKind.CLUSTER
    assert "is a node of a Redis Cluster" in str(failure)
    assert "list an independent server instead" in str(failure)


@pytest.mark.parametrize(
    ("policy", "maxmemory", "votes"),
    [("allkeys-lru", "100mb", False), ("allkeys-lru", "0", True), ("volatile-lru", "100mb", True)],
)
async def test_server_that_may_evict_leases_does_not_vote(
    program: str, policy: str, maxmemory: str, *, votes: bool
) -> None:
    """Keys without a TTL survive every policy but allkeys-*, which needs a limit to act."""
    with servers(program, options=("--maxmemory", maxmemory, "--maxmemory-policy", policy)) as quorum:
        async with lease_client(quorum.urls[0]) as client:
            if votes:
                assert (await client.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED
            else:
                assert policy in (await refusal_failure(client)).message
                assert admin(quorum, "DBSIZE") == 0


async def test_out_of_memory_is_reported(program: str) -> None:
    """At maxmemory without eviction, the script's first write fails, so nothing is stored."""
    with servers(program, options=("--maxmemory", "1")) as quorum:
        async with lease_client(quorum.urls[0]) as client:
            assert (await refusal_failure(client)).kind is RedisFailureKind.OUT_OF_MEMORY
        assert admin(quorum, "DBSIZE") == 0


async def test_failed_snapshot_is_reported(client, quorum):
    """The data directory is gone, so the server refuses writes."""
    admin(quorum, "CONFIG", "SET", "save", "3600 1")
    shutil.rmtree(Path(quorum.urls[0].removeprefix("unix://")).with_suffix(""))
    admin(quorum, "SET", "dirty", "1")
    with contextlib.suppress(redis.ResponseError):
        admin(quorum, "BGSAVE")
    await eventually(lambda: "bgsave_status:err" in str(quorum.execute(0, "INFO", "persistence")))
    assert (await refusal_failure(client)).kind is RedisFailureKind.CANNOT_SAVE


async def test_too_few_replicas_is_reported(program: str) -> None:
    """The server refuses writes until enough replicas are connected."""
    with servers(program, options=("--min-replicas-to-write", "1")) as quorum:
        async with lease_client(quorum.urls[0]) as client:
            if "redis_version:6.2.6" in str(admin(quorum, "EVAL", "return redis.call('INFO')", "0")).split():
                # This version does not apply the setting to scripts, so it still votes.
                await client.send(client.call(ObserveLease()), registration="me")
            else:
                assert (await refusal_failure(client)).kind is RedisFailureKind.TOO_FEW_REPLICAS


async def test_busy_script_is_reported_until_it_is_killed(program: str) -> None:
    """It answers BUSY at once, and votes again when the script is killed."""
    with servers(program, options=("--lua-time-limit", "10")) as quorum:
        endless = asyncio.create_task(asyncio.to_thread(run_endless_script, quorum.urls[0]))
        async with lease_client(quorum.urls[0]) as client:
            await eventually(lambda: quorum.execute(0, "PING").startswith(b"-BUSY"))
            failure = await refusal_failure(client)
            assert failure.kind is RedisFailureKind.BUSY
            assert failure.message.endswith("with SCRIPT KILL or SHUTDOWN NOSAVE")
            quorum.execute(0, "SCRIPT", "KILL")
            await endless
            assert (await client.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED


async def test_max_clients_is_reported(quorum, client):
    """The server's error is read although it disconnects immediately."""
    async with lease_client(quorum.urls[0], name="first") as first:
        await first.send()
        admin(quorum, "CONFIG", "SET", "maxclients", "1")
        assert (await refusal_failure(client)).kind is RedisFailureKind.TOO_MANY_CLIENTS


async def test_invalid_database_number_is_reported(quorum):
    """The number comes from the URL."""
    async with lease_client(f"{quorum.urls[0]}?db=99") as client:
        assert (await refusal_failure(client)).kind is RedisFailureKind.DATABASE


async def test_each_password_error_is_reported(quorum):
    """The password is unneeded, missing or wrong. The correct one, given in the URL, works."""
    url = quorum.urls[0]
    async with lease_client(url, credentials=RedisCredentials(password=PASSWORD)) as client:
        assert (await refusal_failure(client)).kind is RedisFailureKind.NO_PASSWORD_SET
    admin(quorum, "CONFIG", "SET", "requirepass", PASSWORD)
    async with lease_client(url) as client:
        assert (await refusal_failure(client)).kind is RedisFailureKind.NOT_AUTHENTICATED
    async with lease_client(url, credentials=RedisCredentials(password="wrong")) as client:
        failure = await refusal_failure(client)
        assert failure.kind is RedisFailureKind.WRONG_PASSWORD
        assert "wrong" not in failure.message
    async with lease_client(url.replace("unix://", f"unix://:{PASSWORD}@")) as client:
        assert (await client.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED


@pytest.mark.parametrize("right", ["+evalsha", "+script|load", "+hmget", "+hset", "+info", "+time"])
async def test_missing_permission_is_reported_with_the_acl_rule_to_grant(quorum, right):
    """Running the suggested command fixes the failure."""
    async with agent_client(quorum, [rule for rule in ACL.split() if rule != right]) as client:
        message = (await refusal_failure(client)).message
        assert message.endswith(f"ACL SETUSER agent {right}")
        admin(quorum, *message.partition("there: ")[2].split())
        await client.send(client.call(ObserveLease()), registration="me")


async def test_server_votes_without_permission_to_read_the_registry(quorum):
    """The error suggests the missing ACL rule."""
    async with agent_client(quorum, [rule for rule in ACL.split() if rule != "+hgetall"]) as client:
        with pytest.raises(RedisRefusalError, match="does not let user agent run HGETALL") as refused:
            await client.registry()
        await client.send(registration="me")
        admin(quorum, *str(refused.value).partition("there: ")[2].split())
        assert [entry.node for entry in await client.registry()] == ["n1"]


async def test_missing_key_permission_is_reported(quorum):
    """The suggested pattern covers all of the cluster's keys."""
    async with agent_client(quorum, [*ACL.split(), "resetkeys"]) as client:
        assert (await refusal_failure(client)).message.endswith("ACL SETUSER agent ~leader:test:*")


@pytest.mark.parametrize("without", ["resetchannels", "-publish"])
async def test_server_votes_without_permission_to_publish(quorum, without):
    """A lost notification only causes a delay."""
    async with agent_client(quorum, [*ACL.split(), without]) as client:
        seen = await client.ask(ObserveLease())
        answer = await client.ask(TakeLease(seen.record.version, holder(5), CONFIGURATION.lease_ms))
        assert answer.verdict is LeaseVerdict.GRANTED


@pytest.mark.parametrize(
    ("without", "rule"), [("resetchannels", "&leader:test:*"), ("-subscribe", "+subscribe")]
)
async def test_server_votes_without_permission_to_subscribe(quorum, without, rule):
    """The subscription is retried until the permission is granted."""
    async with agent_client(quorum, [*ACL.split(), without]) as client:
        listening = asyncio.create_task(subscribe_to_cluster(client.instance, lambda _notice: None))
        await eventually(lambda: b"agent" in quorum.execute(0, "ACL", "LOG"))
        assert (await client.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED
        admin(quorum, "ACL", "SETUSER", "agent", rule)
        await eventually(lambda: b"leader:test:0" in quorum.execute(0, "PUBSUB", "CHANNELS"))
        listening.cancel()
        await asyncio.wait([listening])


async def test_killed_server_votes_again_after_restart(client, quorum):
    """While it is down, the connection is first lost and then refused."""
    await client.send()
    quorum.kill(0)
    with pytest.raises(RedisNoReplyError):
        await client.send()
    with pytest.raises(RedisNoReplyError, match="nothing is listening on the socket"):
        await client.send()
    quorum.restart(0, keep_data=False)
    assert (await client.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED


def run_endless_script(url: str) -> None:
    """Run a Lua loop until SCRIPT KILL ends it."""
    with contextlib.suppress(redis.ResponseError), redis.Redis.from_url(url, socket_timeout=30) as client:
        client.eval("while true do end", 0)


def free_port_below(limit: int) -> int:
    """Return a free port whose cluster bus port, 10,000 higher, is free too."""
    for port in Random().sample(range(20_000, limit), 200):
        with contextlib.suppress(OSError):
            free_port(port=port + 10_000)
            return free_port(port=port)
    raise AssertionError("no free port")
