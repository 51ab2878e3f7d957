"""Every verdict of beat.lua, and every kind of data loss, on real servers."""

import contextlib
from collections.abc import Iterator

import pytest

from leader.election.rules.calls import (
    MAX_TERM,
    LeaseRecordVersion,
    LeaseState,
    LeaseVerdict,
    ObserveLease,
    QuorumCompatibilityKey,
    ReleaseLease,
    RenewLease,
    ResumeLease,
    TakeLease,
)
from leader.redis_client.failures import RedisNoReplyError, RedisRefusalError
from tests.integration.instances_on_servers import (
    CONFIGURATION,
    LeaseTestClient,
    admin,
    back_up,
    holder,
    lease_client,
    replication_id,
    servers,
    take,
)
from tests.support.polling import eventually, until
from tests.support.redis_servers import RedisServers
from tests.support.servers import marked_programs

pytestmark = pytest.mark.stage("everyday")
PROGRAMS = marked_programs(redis=pytest.mark.stage("process"))

LEASE_MS = CONFIGURATION.lease_ms
OTHER_CONFIGURATION_KEY = QuorumCompatibilityKey(2, "e" * 16, LEASE_MS)


@pytest.fixture(params=PROGRAMS)
def server(request: pytest.FixtureRequest) -> Iterator[RedisServers]:
    """One server of each kind that can be restarted with its data."""
    with servers(request.param, save=True) as quorum:
        yield quorum


async def test_observing_a_missing_record_creates_a_fresh_one(client: LeaseTestClient) -> None:
    """It has the request's nonce, the server's process id and no holder, and then stays unchanged."""
    reply = await client.send(client.call(ObserveLease()))
    record = reply.results[0].record
    assert reply.results[0].verdict is LeaseVerdict.OBSERVED
    assert (record.state, record.holder, record.term, record.lease_ms) == (LeaseState.FRESH, None, 0, 0)
    assert record.version == LeaseRecordVersion(1, "a-1")
    assert record.process == reply.process
    assert (await client.ask(ObserveLease())).record == record


async def test_take_at_the_observed_version_is_granted(client: LeaseTestClient) -> None:
    """The record is then held, with a new version and the requested term and lease."""
    assert await take(client, 5) is LeaseVerdict.GRANTED
    record = (await client.ask(ObserveLease())).record
    assert (record.state, record.holder, record.term) == (LeaseState.HELD, holder(5), 5)
    assert (record.version, record.lease_ms, record.successor) == (
        LeaseRecordVersion(2, "a-2"),
        LEASE_MS,
        None,
    )


async def test_take_at_a_stale_version_is_refused(client: LeaseTestClient) -> None:
    """Both the sequence number and the nonce must match."""
    await take(client, 5)
    record = (await client.ask(ObserveLease())).record
    for stale in (LeaseRecordVersion(1, "a-1"), LeaseRecordVersion(2, "other")):
        answer = await client.ask(TakeLease(stale, holder(9), LEASE_MS))
        assert (answer.verdict, answer.record) == (LeaseVerdict.CHANGED, record)


async def test_acquiring_lease_before_expiry_requires_its_release(client: LeaseTestClient) -> None:
    """A released lease can be taken immediately, which clears its successor."""
    assert await take(client, 5, released=True) is LeaseVerdict.NOT_RELEASED
    assert await take(client, 5) is LeaseVerdict.GRANTED
    assert await take(client, 6, released=True) is LeaseVerdict.NOT_RELEASED
    released = await client.ask(ReleaseLease(holder(5), "n2"))
    assert released.verdict is LeaseVerdict.GRANTED
    assert (released.record.state, released.record.successor) == (LeaseState.RELEASED, "n2")
    assert released.record.holder == holder(5)
    assert await take(client, 6, released=True) is LeaseVerdict.GRANTED
    assert (await client.ask(ObserveLease())).record.successor is None


async def test_take_requires_a_higher_term_except_from_the_incumbent(
    client: LeaseTestClient,
) -> None:
    """The incumbent's lower term does not reduce the stored term."""
    assert await take(client, 7) is LeaseVerdict.GRANTED
    assert await take(client, 7) is LeaseVerdict.TERM_TOO_LOW
    assert await take(client, 6, incumbent=True) is LeaseVerdict.GRANTED
    record = (await client.ask(ObserveLease())).record
    assert (record.term, record.holder) == (7, holder(6))


async def test_renew_resume_and_release_by_non_holder_are_refused(client: LeaseTestClient) -> None:
    """Node, incarnation and term: one that differs is refused, and nothing changes."""
    await take(client, 7)
    record = (await client.ask(ObserveLease())).record
    for other in (holder(8), holder(7, incarnation="i2"), holder(7, node="n2")):
        for operation in (
            RenewLease(other, LEASE_MS),
            ResumeLease(other, "i3", LEASE_MS),
            ReleaseLease(other),
        ):
            answer = await client.ask(operation)
            assert (answer.verdict, answer.record) == (LeaseVerdict.NOT_HOLDER, record)


async def test_holder_can_renew_resume_and_release(client: LeaseTestClient) -> None:
    """Each time with a new version; a resume changes the incarnation and keeps the term."""
    await take(client, 7)
    renewed = await client.ask(RenewLease(holder(7), 4_000))
    assert (renewed.verdict, renewed.record.version.sequence) == (LeaseVerdict.GRANTED, 3)
    assert renewed.record.lease_ms == 4_000
    resumed = await client.ask(ResumeLease(holder(7), "i2", LEASE_MS))
    assert (resumed.verdict, resumed.record.holder) == (LeaseVerdict.GRANTED, holder(7, incarnation="i2"))
    assert (await client.ask(RenewLease(holder(7), LEASE_MS))).verdict is LeaseVerdict.NOT_HOLDER
    assert (await client.ask(ReleaseLease(holder(7, incarnation="i2")))).verdict is LeaseVerdict.GRANTED
    assert (
        await client.ask(RenewLease(holder(7, incarnation="i2"), LEASE_MS))
    ).verdict is LeaseVerdict.NOT_HOLDER


async def test_client_with_another_configuration_may_only_observe_and_release(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """Rule R10: the last leader's configuration applies, and is returned with the node that wrote it."""
    await take(client, 7)
    async with lease_client(
        server.urls[0], name="b", node="n2", configuration=OTHER_CONFIGURATION_KEY
    ) as other:
        seen = await other.send(other.call(ObserveLease()))
        assert (seen.configuration, seen.configured_by) == (CONFIGURATION, "n1")
        assert await take(other, 9) is LeaseVerdict.OTHER_CONFIGURATION
        assert await take(other, 9, incumbent=True) is LeaseVerdict.OTHER_CONFIGURATION
        for operation in (RenewLease(holder(7), LEASE_MS), ResumeLease(holder(7), "i2", LEASE_MS)):
            assert (await other.ask(operation)).verdict is LeaseVerdict.OTHER_CONFIGURATION
        assert (await other.ask(ReleaseLease(holder(7)))).verdict is LeaseVerdict.GRANTED
        assert (await other.send()).configuration == CONFIGURATION


async def test_incumbent_overwrites_another_configuration_on_a_fresh_record(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """Otherwise a server that lost its data could block the leader forever."""
    await take(client, 7)
    async with lease_client(
        server.urls[0], name="b", node="n2", configuration=OTHER_CONFIGURATION_KEY
    ) as other:
        fresh = (await other.ask(ObserveLease(), "another")).record
        operation = TakeLease(fresh.version, holder(3, "n2"), LEASE_MS, incumbent=True)
        assert (await other.ask(operation, "another")).verdict is LeaseVerdict.GRANTED
        reply = await other.send()
        assert (reply.configuration, reply.configured_by) == (OTHER_CONFIGURATION_KEY, "n2")
    assert (await client.ask(RenewLease(holder(7), LEASE_MS))).verdict is LeaseVerdict.OTHER_CONFIGURATION


@pytest.mark.parametrize(
    "operation", [ObserveLease(), RenewLease(holder(1), LEASE_MS), ReleaseLease(holder(1))]
)
async def test_every_request_raises_the_stored_term_and_keeps_the_version(
    client: LeaseTestClient, operation: ObserveLease | RenewLease | ReleaseLease
) -> None:
    """The returned record already has the raised term."""
    before = (await client.ask(ObserveLease())).record
    client.known_term = 41
    answer = await client.ask(operation)
    assert (answer.record.term, answer.record.version) == (41, before.version)
    client.known_term = 0
    assert (await client.ask(ObserveLease())).record.term == 41


async def test_take_is_compared_with_the_term_stored_before_the_request(client: LeaseTestClient) -> None:
    """A claim carries its own term as the known term, which must not cause its refusal."""
    client.known_term = 9
    seen = client.call(ObserveLease())
    fresh = (await client.send(seen)).results[0].record
    assert fresh.term == 9
    client.known_term = 10
    answer = await client.ask(TakeLease(fresh.version, holder(10), LEASE_MS))
    assert (answer.verdict, answer.record.term) == (LeaseVerdict.GRANTED, 10)


async def test_terms_near_the_max_are_exact(client: LeaseTestClient) -> None:
    """Lua numbers are doubles, so terms must never be formatted as floats."""
    assert await take(client, MAX_TERM - 1) is LeaseVerdict.GRANTED
    assert (await client.ask(ObserveLease())).record.holder == holder(MAX_TERM - 1)
    assert await take(client, MAX_TERM - 1) is LeaseVerdict.TERM_TOO_LOW
    assert await take(client, MAX_TERM) is LeaseVerdict.GRANTED
    client.known_term = MAX_TERM
    assert (await client.ask(ObserveLease())).record.term == MAX_TERM


async def test_heartbeat_executes_its_requests_in_order(client: LeaseTestClient) -> None:
    """A second request on the same record sees the effect of the first."""
    fresh = (await client.ask(ObserveLease(), "x")).record
    reply = await client.send(
        client.call(TakeLease(fresh.version, holder(3), LEASE_MS), "x"),
        client.call(RenewLease(holder(3), LEASE_MS), "x"),
        client.call(ObserveLease(), "y"),
    )
    assert [answer.verdict for answer in reply.results] == [
        LeaseVerdict.GRANTED,
        LeaseVerdict.GRANTED,
        LeaseVerdict.OBSERVED,
    ]
    assert [answer.record.version.sequence for answer in reply.results] == [2, 3, 1]


async def test_record_is_fresh_after_flush(client: LeaseTestClient, server: RedisServers) -> None:
    """FLUSHALL deletes the record and its holder, but the process id stays the same."""
    await take(client, 7)
    before = (await client.send()).process
    server.flush(0)
    answer = await client.ask(RenewLease(holder(7), LEASE_MS))
    assert (answer.verdict, answer.record.state) == (LeaseVerdict.NOT_HOLDER, LeaseState.FRESH)
    assert (await client.send()).process == before


async def test_record_is_fresh_after_restart_from_an_old_snapshot(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """The restored holder is dropped. The term is kept, and the sequence number continues."""
    await take(client, 7)
    server.save_now(0)
    await client.ask(RenewLease(holder(7), LEASE_MS))
    before = (await client.send()).process
    server.restart(0, keep_data=True)
    with contextlib.suppress(RedisNoReplyError):  # the old connection's end, if that was not noticed before
        await client.send()
    answer = await client.ask(RenewLease(holder(7), LEASE_MS))
    assert (answer.verdict, answer.record.state) == (LeaseVerdict.NOT_HOLDER, LeaseState.FRESH)
    assert (answer.record.term, answer.record.version.sequence, answer.record.holder) == (7, 3, None)
    assert answer.record.process != before


async def test_holder_survives_a_replication_id_change(client: LeaseTestClient, server: RedisServers) -> None:
    """The id changes at a backup by replication and when the backlog is freed. Neither loses data."""
    await take(client, 7)
    before = await client.send()
    admin(server, "CONFIG", "SET", "repl-backlog-ttl", "1")
    back_up(server)
    renewed = await client.ask(RenewLease(holder(7), LEASE_MS))
    backed_up = await client.send()
    assert (renewed.verdict, renewed.record.process) == (LeaseVerdict.GRANTED, backed_up.process)
    assert backed_up.process != before.process
    await eventually(lambda: replication_id(server) not in backed_up.process)
    assert (await client.ask(RenewLease(holder(7), LEASE_MS))).verdict is LeaseVerdict.GRANTED


@pytest.mark.parametrize("program", PROGRAMS)
async def test_rollback_by_replication_is_detected_after_the_backlog_is_freed(program: str) -> None:
    """The server replicated a lagging one, and lost its old replication id before the next request.

    Redis 6.2 does not count what it reads as a replica: there the backlog must outlast the lease.
    """
    with servers(program, 2, "tcp") as pair:
        async with lease_client(pair.urls[0]) as client:
            await take(client, 7)
            replicate(pair, 1, 0)
            admin(pair, "REPLICAOF", "NO", "ONE", index=1)
            released = await client.ask(ReleaseLease(holder(7), "n2"))
            admin(pair, "CONFIG", "SET", "repl-backlog-ttl", "1")
            replicate(pair, 0, 1)
            admin(pair, "REPLICAOF", "NO", "ONE")
            promoted = replication_id(pair)
            await eventually(lambda: replication_id(pair) != promoted)
            record = (await client.ask(ObserveLease())).record
    assert released.verdict is LeaseVerdict.GRANTED
    assert record.state is (LeaseState.HELD if program == "redis-6.2" else LeaseState.FRESH)


def replicate(servers: RedisServers, replica: int, master: int) -> None:
    """Make one a replica of the other, and wait until it has all of its data."""
    host, port = servers.urls[master].removeprefix("redis://").split("/")[0].rsplit(":", 1)
    admin(servers, "CONFIG", "SET", "repl-diskless-sync-delay", "0", index=master)
    admin(servers, "REPLICAOF", host, port, index=replica)
    until(
        lambda: admin(servers, "INFO", "replication", index=replica)["master_link_status"] == "up",
        "the replica is in sync",
    )


async def test_promoted_replica_has_a_new_process_id_and_a_fresh_record(
    client: LeaseTestClient, server: RedisServers
) -> None:
    """After REPLICAOF and REPLICAOF NO ONE, the run_id is the same but the replication id differs."""
    await take(client, 7)
    before = (await client.send()).process
    admin(server, "REPLICAOF", "127.0.0.1", "1")
    with pytest.raises(RedisRefusalError, match="is a replica, so it cannot vote"):
        await client.send(client.call(ObserveLease()))
    admin(server, "REPLICAOF", "NO", "ONE")
    answer = await client.ask(RenewLease(holder(7), LEASE_MS))
    assert (answer.verdict, answer.record.state) == (LeaseVerdict.NOT_HOLDER, LeaseState.FRESH)
    after = (await client.send()).process
    assert after != before
    assert after.split(":")[0] == before.split(":")[0]
