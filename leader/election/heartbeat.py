"""The heartbeat: one call of `beat.lua` that carries a node's lease requests to one Redis server.

One script takes any number of operations. So an agent makes one round trip per server and heartbeat, however
many elections it has, and the run ID, role and eviction policy are read once per call.
"""

from collections.abc import Sequence
from pathlib import Path

from leader.election import wire
from leader.election.rules.calls import HeartbeatReply, LeaseRequest, QuorumCompatibilityKey, run_id_of
from leader.election.wire import RefusedRedisHeartbeatReply
from leader.redis_client.client import RedisServerClient
from leader.redis_client.failures import RedisRefusalError, explain_eligibility
from leader.redis_client.script import LuaScript

HEARTBEAT_SCRIPT = LuaScript.from_file(Path(__file__).with_name("beat.lua"))


class HeartbeatSender:
    """Send heartbeats to one Redis server. Each states this node's quorum configuration (rule R10)."""

    def __init__(self, instance: RedisServerClient, configuration: QuorumCompatibilityKey) -> None:
        self.instance = instance
        self._configuration = configuration

    async def send(
        self,
        calls: Sequence[LeaseRequest],
        *,
        registration: str,
        timeout_ns: int,
        prefetch: Sequence[tuple[str, ...]] = (),
    ) -> HeartbeatReply:
        """Send one heartbeat with the lease requests in `calls`, and return the reply. It is never retried.

        `registration` is the status that this node publishes to the other nodes. Pass "" to keep the stored
        status, or "-" to remove it. The commands in `prefetch` are sent in the same round trip.

        Raises:
            RedisNoReplyError: no reply within `timeout_ns`; the requests may have run, or may still run.
            RedisRefusalError: the server replied that it cannot vote.
        """
        instance = self.instance
        keys, arguments = wire.encode(instance.keyspace, self._configuration, calls, registration)

        def decode(reply: object) -> HeartbeatReply:
            outcome = wire.decode(reply, calls)
            if isinstance(outcome, RefusedRedisHeartbeatReply):
                # A replica, for example, has no vote (R7).
                raise RedisRefusalError(explain_eligibility(instance.error_context, outcome.eligibility))
            instance.record_wall_clock(
                outcome.wall_ms, timeout_ns=timeout_ns, max_age_ms=self._configuration.lease_ms
            )
            instance.record_run_id(run_id_of(outcome.process))
            return outcome

        # After a failover, one more renewal on the old primary could outlast the watch on the new one (R1).
        # The lookup precedes the request's timeout, so that a slow resolver costs no vote.
        await instance.refresh_address()
        try:
            return await instance.call_script(
                HEARTBEAT_SCRIPT, keys, arguments, decode, timeout_ns=timeout_ns, prefetch=prefetch
            )
        except RedisRefusalError:
            # The next heartbeat can then reach a server that has replaced this one under the same name.
            instance.disconnect()
            raise

    async def query(self, timeout_ns: int) -> HeartbeatReply:
        """Send an empty heartbeat, which writes nothing, to read the server's identity and configuration."""
        return await self.send([], registration="", timeout_ns=timeout_ns)
