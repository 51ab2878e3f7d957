"""What a real server does not let an agent do, told without changing anything there."""

import pytest

from leader.doctor.probe import MissingAclPermissions, RedisProbe, find_missing_permissions
from leader.election.rules.calls import LeaseVerdict, ObserveLease
from leader.redis_client.connection import RedisConnection
from leader.redis_client.endpoint import RedisCredentials, RedisEndpoint
from leader.redis_client.error_replies import MINIMAL_ACL, RedisProblemKind
from leader.redis_client.keyspace import ClusterRedisKeyspace
from leader.redis_client.problems import RedisRefusalError
from leader.redis_client.resolver import CachingDnsResolver
from tests.integration.instances_on_servers import (
    CONFIGURATION,
    PROGRAMS,
    TIMEOUT_NS,
    admin,
    lease_client,
    servers,
)

PASSWORD = "pw"
TAKEN = ("-hset", "-time", "-publish", "resetkeys", "resetchannels")


async def missing(url: str) -> MissingAclPermissions:
    """What the user `agent` lacks at that instance."""
    link = RedisConnection(
        RedisEndpoint.from_url(url, RedisCredentials("agent", PASSWORD)), CachingDnsResolver("", 0), 1.0
    )
    await link.open()
    try:
        return await find_missing_permissions(link, ClusterRedisKeyspace("prod", "a", 0), ["default"])
    finally:
        link.abort()


@pytest.mark.parametrize("program", PROGRAMS)
async def test_the_rules_that_are_told_are_just_what_is_missing(program: str) -> None:
    """Given to the user, nothing is missing any more; and no key was written by asking."""
    with servers(program) as quorum:
        quorum.execute(
            0, "ACL", "SETUSER", "agent", "on", f">{PASSWORD}", *MINIMAL_ACL.format(cluster="prod").split()
        )
        assert not await missing(quorum.urls[0])
        quorum.execute(0, "ACL", "SETUSER", "agent", *TAKEN)
        found = await missing(quorum.urls[0])
        assert found.rules == "~leader:prod:* &leader:prod:* +time +hset +publish"
        quorum.execute(0, "ACL", "SETUSER", "agent", *found.rules.split())
        assert not await missing(quorum.urls[0])
        assert quorum.execute(0, "DBSIZE") == b":0\r\n"


@pytest.mark.parametrize("program", [one for one in PROGRAMS if one.values == ("redis-6.2",)])
async def test_scripts_that_may_not_write_after_the_clock_are_told(program: str) -> None:
    """A setting that only Redis up to 6.2 has; by the agent's first beat that writes, and by the doctor."""
    with servers(program, options=("--lua-replicate-commands", "no")) as quorum:
        async with lease_client(quorum.urls[0]) as hand:
            with pytest.raises(RedisRefusalError) as refused:
                await hand.send(hand.call(ObserveLease()), registration="me")
            assert refused.value.problem.kind is RedisProblemKind.SCRIPT_WRITES
            examiner = RedisProbe(
                "a",
                quorum.urls[0],
                keyspace=ClusterRedisKeyspace("test", "me", 0),
                configuration=CONFIGURATION,
                credentials=RedisCredentials(),
                elections=["default"],
            )
            assert (await examiner.examine(TIMEOUT_NS)).problem == refused.value.problem
            admin(quorum, "CONFIG", "SET", "lua-replicate-commands", "yes")
            assert (await hand.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED


@pytest.mark.parametrize("program", PROGRAMS[:1])
@pytest.mark.parametrize("allowed", ["[^r]*", "[^i]*"])
async def test_an_acl_without_the_keys_of_histories_or_inventories_is_reported(program, allowed):
    """Elections work with such an ACL, so nothing else would point to it."""
    with servers(program) as quorum:
        rules = *MINIMAL_ACL.format(cluster="prod").split(), "resetkeys", f"~leader:prod:{allowed}"
        quorum.execute(0, "ACL", "SETUSER", "agent", "on", f">{PASSWORD}", *rules)
        assert (await missing(quorum.urls[0])).rules == "~leader:prod:*"
