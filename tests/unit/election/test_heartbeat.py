"""One heartbeat: the lookup before it, and what the client learns from its reply."""

import pytest

from leader.election.heartbeat import HeartbeatSender
from leader.redis_client.failures import RedisErrorContext, RedisNoReplyError, RedisRefusalError
from leader.redis_client.keyspace import ClusterRedisKeyspace
from tests.rules.driver import CONFIGURATION, WALL_MS
from tests.unit.election.workers import TIMEOUT


class ScriptedClient:
    """A Redis client that records what is done with it. Its server replies with `eligibility`, if any."""

    keyspace = ClusterRedisKeyspace("c", "a", 0)
    error_context = RedisErrorContext("x", "x:6379", "c")

    def __init__(self, eligibility: str | None) -> None:
        self._eligibility = eligibility
        self.steps: list[str] = []

    async def refresh_address(self) -> None:
        self.steps.append("lookup")

    async def call_script(self, _script, _keys, _arguments, decode, **_options):
        self.steps.append("script")
        if self._eligibility is None:
            raise RedisNoReplyError(TIMEOUT.failure)
        return decode(["1", self._eligibility, "run:replication", str(WALL_MS), [], []])

    def record_wall_clock(self, wall_ms: int, **_options: int) -> None:
        self.steps.append(f"clock {wall_ms}")

    def record_run_id(self, run_id: str) -> None:
        self.steps.append(f"run ID {run_id}")

    def disconnect(self) -> None:
        self.steps.append("disconnect")


async def test_heartbeat_follows_a_lookup_and_records_the_servers_clock_and_run_id() -> None:
    """Without the lookup, a renewal could go to the old primary after a failover."""
    client = ScriptedClient("ok")
    reply = await HeartbeatSender(client, CONFIGURATION).query(timeout_ns=1)
    assert reply.process == "run:replication"
    assert client.steps == ["lookup", "script", f"clock {WALL_MS}", "run ID run"]


@pytest.mark.parametrize(
    ("eligibility", "error", "cleanup"),
    [("replica", RedisRefusalError, ["disconnect"]), (None, RedisNoReplyError, [])],
    ids=["refusal", "timeout"],
)
async def test_failed_heartbeat_raises_and_only_a_refusal_disconnects(eligibility, error, cleanup) -> None:
    """A new connection may reach the server that has replaced a demoted one."""
    client = ScriptedClient(eligibility)
    with pytest.raises(error):
        await HeartbeatSender(client, CONFIGURATION).query(timeout_ns=1)
    assert client.steps == ["lookup", "script", *cleanup]
