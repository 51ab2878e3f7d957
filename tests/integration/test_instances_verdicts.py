"""Every verdict and every way to forget, on real servers: what beat.lua does with each call."""

import contextlib
from collections.abc import AsyncIterator, Iterator

import pytest

from leader.demo.local_servers import LocalRedisServers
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
from leader.redis_client.problems import RedisNoReplyError, RedisRefusalError
from tests.integration.instances_on_servers import (
    CONFIGURATION,
    PROGRAMS,
    LeaseTestClient,
    admin,
    back_up,
    holder,
    lease_client,
    replication_id,
    servers,
)
from tests.support.polling import eventually, until

LEASE_MS = CONFIGURATION.lease_ms
OTHER = QuorumCompatibilityKey(2, "e" * 16, LEASE_MS)


@pytest.fixture(params=PROGRAMS)
def server(request: pytest.FixtureRequest) -> Iterator[LocalRedisServers]:
    """One server of each kind that can be restarted with its data."""
    with servers(request.param, save=True) as quorum:
        yield quorum


@pytest.fixture
async def hand(server: LocalRedisServers) -> AsyncIterator[LeaseTestClient]:
    """An agent's hand on it."""
    async with lease_client(server.urls[0]) as one:
        yield one


async def take(
    hand: LeaseTestClient, term: int, *, sitting: bool = False, released: bool = False
) -> LeaseVerdict:
    """Observe, then take what stands there."""
    seen = await hand.ask(ObserveLease())
    operation = TakeLease(seen.record.version, holder(term), LEASE_MS, incumbent=sitting, released=released)
    return (await hand.ask(operation)).verdict


async def test_a_missing_record_becomes_fresh(hand: LeaseTestClient) -> None:
    """With the call's nonce, this process, no holder; the next observation finds it unchanged."""
    reply = await hand.send(hand.call(ObserveLease()))
    record = reply.results[0].record
    assert reply.results[0].verdict is LeaseVerdict.OBSERVED
    assert (record.state, record.holder, record.term, record.lease_ms) == (LeaseState.FRESH, None, 0, 0)
    assert record.version == LeaseRecordVersion(1, "a-1")
    assert record.process == reply.process
    assert (await hand.ask(ObserveLease())).record == record


async def test_a_record_is_taken_at_the_version_that_was_seen(hand: LeaseTestClient) -> None:
    """It is held then, with a new version, this term and this lease."""
    assert await take(hand, 5) is LeaseVerdict.GRANTED
    record = (await hand.ask(ObserveLease())).record
    assert (record.state, record.holder, record.term) == (LeaseState.HELD, holder(5), 5)
    assert (record.version, record.lease_ms, record.successor) == (
        LeaseRecordVersion(2, "a-2"),
        LEASE_MS,
        None,
    )


async def test_a_record_that_changed_is_not_taken(hand: LeaseTestClient) -> None:
    """Another sequence number or another nonce: both count."""
    await take(hand, 5)
    record = (await hand.ask(ObserveLease())).record
    for stale in (LeaseRecordVersion(1, "a-1"), LeaseRecordVersion(2, "other")):
        answer = await hand.ask(TakeLease(stale, holder(9), LEASE_MS))
        assert (answer.verdict, answer.record) == (LeaseVerdict.CHANGED, record)


async def test_a_record_is_taken_as_released_only_while_it_is(hand: LeaseTestClient) -> None:
    """Released, renewed by nobody, taken at once."""
    assert await take(hand, 5, released=True) is LeaseVerdict.NOT_RELEASED
    assert await take(hand, 5) is LeaseVerdict.GRANTED
    assert await take(hand, 6, released=True) is LeaseVerdict.NOT_RELEASED
    released = await hand.ask(ReleaseLease(holder(5), "n2"))
    assert released.verdict is LeaseVerdict.GRANTED
    assert (released.record.state, released.record.successor) == (LeaseState.RELEASED, "n2")
    assert released.record.holder == holder(5)
    assert await take(hand, 6, released=True) is LeaseVerdict.GRANTED
    assert (await hand.ask(ObserveLease())).record.successor is None


async def test_a_candidates_term_must_be_greater_and_a_sitting_leaders_need_not(
    hand: LeaseTestClient,
) -> None:
    """The stored term stays when a sitting leader brings a lower one."""
    assert await take(hand, 7) is LeaseVerdict.GRANTED
    assert await take(hand, 7) is LeaseVerdict.TERM_TOO_LOW
    assert await take(hand, 6, sitting=True) is LeaseVerdict.GRANTED
    record = (await hand.ask(ObserveLease())).record
    assert (record.term, record.holder) == (7, holder(6))


async def test_only_this_very_holder_renews_resumes_or_releases(hand: LeaseTestClient) -> None:
    """Node, incarnation and term: one that differs is refused, and nothing changes."""
    await take(hand, 7)
    record = (await hand.ask(ObserveLease())).record
    for other in (holder(8), holder(7, incarnation="i2"), holder(7, node="n2")):
        for operation in (
            RenewLease(other, LEASE_MS),
            ResumeLease(other, "i3", LEASE_MS),
            ReleaseLease(other),
        ):
            answer = await hand.ask(operation)
            assert (answer.verdict, answer.record) == (LeaseVerdict.NOT_HOLDER, record)


async def test_the_holder_renews_resumes_and_releases(hand: LeaseTestClient) -> None:
    """Each time with a new version; a resume changes the incarnation and keeps the term."""
    await take(hand, 7)
    renewed = await hand.ask(RenewLease(holder(7), 4_000))
    assert (renewed.verdict, renewed.record.version.sequence) == (LeaseVerdict.GRANTED, 3)
    assert renewed.record.lease_ms == 4_000
    resumed = await hand.ask(ResumeLease(holder(7), "i2", LEASE_MS))
    assert (resumed.verdict, resumed.record.holder) == (LeaseVerdict.GRANTED, holder(7, incarnation="i2"))
    assert (await hand.ask(RenewLease(holder(7), LEASE_MS))).verdict is LeaseVerdict.NOT_HOLDER
    assert (await hand.ask(ReleaseLease(holder(7, incarnation="i2")))).verdict is LeaseVerdict.GRANTED
    assert (
        await hand.ask(RenewLease(holder(7, incarnation="i2"), LEASE_MS))
    ).verdict is LeaseVerdict.NOT_HOLDER


async def test_another_configuration_is_refused_but_may_release(
    hand: LeaseTestClient, server: LocalRedisServers
) -> None:
    """Rule R10: what the last leader wrote there counts; it is told with the node that wrote it."""
    await take(hand, 7)
    async with lease_client(server.urls[0], name="b", node="n2", configuration=OTHER) as other:
        seen = await other.send(other.call(ObserveLease()))
        assert (seen.configuration, seen.configured_by) == (CONFIGURATION, "n1")
        assert await take(other, 9) is LeaseVerdict.OTHER_CONFIGURATION
        assert await take(other, 9, sitting=True) is LeaseVerdict.OTHER_CONFIGURATION
        for operation in (RenewLease(holder(7), LEASE_MS), ResumeLease(holder(7), "i2", LEASE_MS)):
            assert (await other.ask(operation)).verdict is LeaseVerdict.OTHER_CONFIGURATION
        assert (await other.ask(ReleaseLease(holder(7)))).verdict is LeaseVerdict.GRANTED
        assert (await other.send()).configuration == CONFIGURATION


async def test_a_sitting_leader_overwrites_another_configuration_where_the_record_is_fresh(
    hand: LeaseTestClient, server: LocalRedisServers
) -> None:
    """So an instance that forgot blocks nobody for ever."""
    await take(hand, 7)
    async with lease_client(server.urls[0], name="b", node="n2", configuration=OTHER) as other:
        fresh = (await other.ask(ObserveLease(), "another")).record
        operation = TakeLease(fresh.version, holder(3, "n2"), LEASE_MS, incumbent=True)
        assert (await other.ask(operation, "another")).verdict is LeaseVerdict.GRANTED
        reply = await other.send()
        assert (reply.configuration, reply.configured_by) == (OTHER, "n2")
    assert (await hand.ask(RenewLease(holder(7), LEASE_MS))).verdict is LeaseVerdict.OTHER_CONFIGURATION


@pytest.mark.parametrize(
    "operation", [ObserveLease(), RenewLease(holder(1), LEASE_MS), ReleaseLease(holder(1))]
)
async def test_every_call_raises_the_stored_term_and_leaves_the_version(
    hand: LeaseTestClient, operation: ObserveLease | RenewLease | ReleaseLease
) -> None:
    """The record that comes back shows it."""
    before = (await hand.ask(ObserveLease())).record
    hand.known_term = 41
    answer = await hand.ask(operation)
    assert (answer.record.term, answer.record.version) == (41, before.version)
    hand.known_term = 0
    assert (await hand.ask(ObserveLease())).record.term == 41


async def test_a_take_is_measured_by_the_term_before_its_own_raises_it(hand: LeaseTestClient) -> None:
    """A claim knows the term that it claims: that alone does not refuse it."""
    hand.known_term = 9
    seen = hand.call(ObserveLease())
    fresh = (await hand.send(seen)).results[0].record
    assert fresh.term == 9
    hand.known_term = 10
    answer = await hand.ask(TakeLease(fresh.version, holder(10), LEASE_MS))
    assert (answer.verdict, answer.record.term) == (LeaseVerdict.GRANTED, 10)


async def test_terms_near_the_largest_are_exact(hand: LeaseTestClient) -> None:
    """Lua's numbers are doubles, and none is ever printed as one."""
    assert await take(hand, MAX_TERM - 1) is LeaseVerdict.GRANTED
    assert (await hand.ask(ObserveLease())).record.holder == holder(MAX_TERM - 1)
    assert await take(hand, MAX_TERM - 1) is LeaseVerdict.TERM_TOO_LOW
    assert await take(hand, MAX_TERM) is LeaseVerdict.GRANTED
    hand.known_term = MAX_TERM
    assert (await hand.ask(ObserveLease())).record.term == MAX_TERM


async def test_one_beat_carries_all_elections_in_order(hand: LeaseTestClient) -> None:
    """Also two calls on one record: the second sees what the first did."""
    fresh = (await hand.ask(ObserveLease(), "x")).record
    reply = await hand.send(
        hand.call(TakeLease(fresh.version, holder(3), LEASE_MS), "x"),
        hand.call(RenewLease(holder(3), LEASE_MS), "x"),
        hand.call(ObserveLease(), "y"),
    )
    assert [answer.verdict for answer in reply.results] == [
        LeaseVerdict.GRANTED,
        LeaseVerdict.GRANTED,
        LeaseVerdict.OBSERVED,
    ]
    assert [answer.record.version.sequence for answer in reply.results] == [2, 3, 1]


async def test_emptied_it_forgets_and_says_fresh(hand: LeaseTestClient, server: LocalRedisServers) -> None:
    """FLUSHALL takes the record with its holder, in the same process."""
    await take(hand, 7)
    before = (await hand.send()).process
    server.flush(0)
    answer = await hand.ask(RenewLease(holder(7), LEASE_MS))
    assert (answer.verdict, answer.record.state) == (LeaseVerdict.NOT_HOLDER, LeaseState.FRESH)
    assert (await hand.send()).process == before


async def test_restarted_with_older_data_it_says_fresh(
    hand: LeaseTestClient, server: LocalRedisServers
) -> None:
    """What the snapshot held is not believed; its term is kept, its sequence goes on, its holder does not."""
    await take(hand, 7)
    server.save_now(0)
    await hand.ask(RenewLease(holder(7), LEASE_MS))
    before = (await hand.send()).process
    server.restart(0, keep_data=True)
    with contextlib.suppress(RedisNoReplyError):  # the old connection's end, if that was not noticed before
        await hand.send()
    answer = await hand.ask(RenewLease(holder(7), LEASE_MS))
    assert (answer.verdict, answer.record.state) == (LeaseVerdict.NOT_HOLDER, LeaseState.FRESH)
    assert (answer.record.term, answer.record.version.sequence, answer.record.holder) == (7, 3, None)
    assert answer.record.process != before


async def test_a_server_that_changes_its_replication_id_still_knows_its_holder(
    hand: LeaseTestClient, server: LocalRedisServers
) -> None:
    """As for a backup by replication, and later when its backlog is freed: all its data are there."""
    await take(hand, 7)
    before = await hand.send()
    admin(server, "CONFIG", "SET", "repl-backlog-ttl", "1")
    back_up(server)
    renewed = await hand.ask(RenewLease(holder(7), LEASE_MS))
    backed_up = await hand.send()
    assert (renewed.verdict, renewed.record.process) == (LeaseVerdict.GRANTED, backed_up.process)
    assert backed_up.process != before.process
    await eventually(lambda: replication_id(server) not in backed_up.process)
    assert (await hand.ask(RenewLease(holder(7), LEASE_MS))).verdict is LeaseVerdict.GRANTED


@pytest.mark.parametrize("program", PROGRAMS)
async def test_older_data_in_a_running_server_are_noticed_when_its_backlog_is_gone(program: str) -> None:
    """It was the replica of a lagging server, and has forgotten its id before any call of an agent.

    Redis 6.2 does not count what it reads as a replica: there the backlog must outlast the lease.
    """
    with servers(program, 2, "tcp") as pair:
        async with lease_client(pair.urls[0]) as hand:
            await take(hand, 7)
            follow(pair, 1, 0)
            admin(pair, "REPLICAOF", "NO", "ONE", index=1)
            released = await hand.ask(ReleaseLease(holder(7), "n2"))
            admin(pair, "CONFIG", "SET", "repl-backlog-ttl", "1")
            follow(pair, 0, 1)
            admin(pair, "REPLICAOF", "NO", "ONE")
            promoted = replication_id(pair)
            await eventually(lambda: replication_id(pair) != promoted)
            record = (await hand.ask(ObserveLease())).record
    assert released.verdict is LeaseVerdict.GRANTED
    assert record.state is (LeaseState.HELD if program == "redis-6.2" else LeaseState.FRESH)


def follow(servers: LocalRedisServers, replica: int, master: int) -> None:
    """Make one a replica of the other, and wait until it has all of its data."""
    host, port = servers.urls[master].removeprefix("redis://").split("/")[0].rsplit(":", 1)
    admin(servers, "CONFIG", "SET", "repl-diskless-sync-delay", "0", index=master)
    admin(servers, "REPLICAOF", host, port, index=replica)
    until(
        lambda: admin(servers, "INFO", "replication", index=replica)["master_link_status"] == "up", "it has"
    )


async def test_a_replica_that_becomes_master_again_is_another_process(
    hand: LeaseTestClient, server: LocalRedisServers
) -> None:
    """REPLICAOF an older server, then NO ONE: the same run_id, another history."""
    await take(hand, 7)
    before = (await hand.send()).process
    admin(server, "REPLICAOF", "127.0.0.1", "1")
    with pytest.raises(RedisRefusalError, match="is a replica, so it cannot vote"):
        await hand.send(hand.call(ObserveLease()))
    admin(server, "REPLICAOF", "NO", "ONE")
    answer = await hand.ask(RenewLease(holder(7), LEASE_MS))
    assert (answer.verdict, answer.record.state) == (LeaseVerdict.NOT_HOLDER, LeaseState.FRESH)
    after = (await hand.send()).process
    assert after != before
    assert after.split(":")[0] == before.split(":")[0]
