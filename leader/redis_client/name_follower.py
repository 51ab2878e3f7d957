"""Following the host name of a cluster's only Redis server, as it moves from a primary to its replica.

A connection normally stays with its server for as long as that answers. But a failover can leave the old
primary writable, and each primary is a majority on its own. An agent that stayed with the old one would lead
beside the leader on the new one, for as long as its connection lasts. So the name is looked up before each
heartbeat, and a connection to a server that no longer has the name is not used again.

Servers are compared by their run ID, not by their address, because a name may rotate through several
addresses of one server. If the answers alternate between 10.0.0.1 and 10.0.0.2, the connection's address is
often missing from the latest answer, and comparing addresses would cause a reconnect at most heartbeats. With
run IDs, each address costs at most one reconnect, which shows the server behind that address.

The price is that a wrong answer takes an agent away from a healthy server. A quorum has no failovers, so its
connections do not follow their names. DESIGN.md has the bound on the time with two leaders.
"""

from leader.redis_client.resolver import CachingDnsResolver, IpAddress


class HostNameFollower(CachingDnsResolver):
    """A resolver that knows which server each address leads to, and that only `refresh` updates."""

    def __init__(self, host: str, port: int) -> None:
        super().__init__(host, port)
        self._run_ids: dict[IpAddress, str] = {}

    async def refresh(self, timeout_s: float) -> None:
        """Look the name up again. A lookup that fails or exceeds `timeout_s` keeps the last answer."""
        # Without an earlier answer there is no connection to leave, and connecting reports the error.
        if self.addresses:
            await super().resolve(timeout_s)

    async def resolve(self, timeout_s: float) -> tuple[IpAddress, ...]:
        """Return the last answer for a new connection, and look the name up only if there is none.

        A lookup of its own could return a known address of a rotating name. The unknown one, for which the
        last connection was closed, would then stay unknown and close the next connection too.
        """
        return self.addresses or await super().resolve(timeout_s)

    def record_server(self, address: IpAddress, run_id: str) -> None:
        """Record the run ID that a new connection to `address` has shown."""
        self._run_ids[address] = run_id

    def leads_to(self, run_id: str) -> bool:
        """Return whether any address in the last answer is known to belong to the server with this run ID."""
        return any(self._run_ids.get(address) == run_id for address in self.addresses)
