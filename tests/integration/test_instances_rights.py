"""Read-only detection of missing permissions on real servers."""

import pytest

from leader.config.load import from_document
from leader.doctor.probe import make_probes
from leader.election.rules.calls import LeaseVerdict, ObserveLease
from leader.redis_client.error_replies import MINIMAL_ACL, RedisFailureKind
from leader.redis_client.failures import RedisRefusalError
from tests.integration.instances_on_servers import (
    TIMEOUT_NS,
    admin,
    lease_client,
    missing_permissions,
    servers,
)
from tests.support.servers import PROGRAMS

pytestmark = pytest.mark.stage("timing")

PASSWORD = "pw"
REVOKED = ("-hset", "-time", "-publish", "resetkeys", "resetchannels")


@pytest.mark.parametrize("program", PROGRAMS)
async def test_suggested_acl_rules_are_exactly_the_missing_ones(program: str) -> None:
    """Granting them fixes the ACL, and the check writes no key."""
    with servers(program) as quorum:
        quorum.execute(
            0, "ACL", "SETUSER", "agent", "on", f">{PASSWORD}", *MINIMAL_ACL.format(cluster="prod").split()
        )
        assert not await missing_permissions(quorum.urls[0], PASSWORD, "prod")
        quorum.execute(0, "ACL", "SETUSER", "agent", *REVOKED)
        found = await missing_permissions(quorum.urls[0], PASSWORD, "prod")
        assert found == "~leader:prod:* &leader:prod:* +time +hset +publish"
        quorum.execute(0, "ACL", "SETUSER", "agent", *found.split())
        assert not await missing_permissions(quorum.urls[0], PASSWORD, "prod")
        assert quorum.execute(0, "DBSIZE") == b":0\r\n"


@pytest.mark.parametrize("program", ["redis-6.2"])
async def test_disabled_lua_replicate_commands_is_reported(program: str) -> None:
    """The setting exists up to Redis 6.2. The first writing heartbeat and the doctor both report it."""
    with servers(program, options=("--lua-replicate-commands", "no")) as quorum:
        async with lease_client(quorum.urls[0]) as client:
            with pytest.raises(RedisRefusalError) as refused:
                await client.send(client.call(ObserveLease()), registration="me")
            assert refused.value.failure.kind is RedisFailureKind.SCRIPT_WRITES
            servers_table = {"instances": {"a": quorum.urls[0]}}
            (probe,) = make_probes(from_document({"cluster": "test", "quorum": servers_table}, "", node="me"))
            assert (await probe.examine(TIMEOUT_NS)).failure == refused.value.failure
            admin(quorum, "CONFIG", "SET", "lua-replicate-commands", "yes")
            assert (await client.ask(ObserveLease())).verdict is LeaseVerdict.OBSERVED


@pytest.mark.parametrize("program", PROGRAMS[:1])
@pytest.mark.parametrize("allowed", ["[^r]*", "[^i]*"])
async def test_acl_without_history_or_inventory_keys_is_reported(program, allowed):
    """Elections work with such an ACL, so nothing else would point to it."""
    with servers(program) as quorum:
        rules = *MINIMAL_ACL.format(cluster="prod").split(), "resetkeys", f"~leader:prod:{allowed}"
        quorum.execute(0, "ACL", "SETUSER", "agent", "on", f">{PASSWORD}", *rules)
        assert await missing_permissions(quorum.urls[0], PASSWORD, "prod") == "~leader:prod:*"
