"""Faults that leave a server with lost or stale data: restarts, rollbacks, replicas and eviction."""

from collections.abc import Iterator
from contextlib import ExitStack

from tests.chaos.kinds import FaultTarget, ServerEffect, ServerScope, TargetType, kind
from tests.chaos.redis import Connection

FILLER_KEYS = 3000
"""Number of values written to force eviction: a few megabytes in total."""
VALUE = "x" * 2048
ROOM_BYTES = 1_000_000


@kind("server restarted with nothing", TargetType.SERVER, ServerEffect.FORGETS)
def restarted_with_nothing(target: FaultTarget) -> Iterator[None]:
    """Kill the servers and restart them later without data."""
    for server in target.servers:
        server.kill()
    yield
    for server in target.servers:
        server.restart(keep_data=False)


@kind("server rolled back", TargetType.SERVER, ServerEffect.FORGETS)
def rolled_back(target: FaultTarget) -> Iterator[None]:
    """Restart the servers from an earlier snapshot."""
    for server in target.servers:
        server.save()
    yield
    for server in target.servers:
        server.restart(keep_data=True)


@kind("server restarted in order", TargetType.SERVER)
def restarted_in_order(target: FaultTarget) -> Iterator[None]:
    """Shut the servers down cleanly and restart them with all their data."""
    for server in target.servers:
        server.ask("SHUTDOWN", "SAVE")
    yield
    for server in target.servers:
        server.restart(keep_data=True)


@kind("server flushed", TargetType.SERVER, ServerEffect.FORGETS, longest_leases=0.5)
def flushed(target: FaultTarget) -> Iterator[None]:
    """Run FLUSHALL."""
    for server in target.servers:
        server.ask("FLUSHALL")
    yield


@kind("server followed a lagging replica", TargetType.SERVER, ServerEffect.FORGETS, share=ServerScope.ONE)
def followed(target: FaultTarget) -> Iterator[None]:
    """Sync the server from a lagging replica, then make it a master again with the stale data."""
    (server,) = target.servers
    with server.lagging_replica() as replica:
        yield
        server.follow(replica)


@kind("lagging replica promoted", TargetType.SERVER, ServerEffect.FORGETS, share=ServerScope.ONE)
def promoted(target: FaultTarget) -> Iterator[None]:
    """Stop the server and promote a lagging replica in its place."""
    (server,) = target.servers
    with server.lagging_replica() as replica:
        yield
        server.fail_over_to(replica)


@kind("server evicting", TargetType.SERVER, ServerEffect.FORGETS)
def evicting(target: FaultTarget) -> Iterator[None]:
    """Fill the servers' memory under `allkeys-lru`, so that they evict keys."""
    with ExitStack() as stack:
        connections = [stack.enter_context(server.connect()) for server in target.servers]
        for connection in connections:
            evict(connection)
        yield
        for connection in connections:
            connection.ask("CONFIG", "SET", "maxmemory", "0")
            connection.ask("CONFIG", "SET", "maxmemory-policy", "noeviction")
            connection.ask(
                "EVAL", "for i = 1, ARGV[1] do redis.call('DEL', 'filling' .. i) end", "0", str(FILLER_KEYS)
            )


def evict(connection: Connection) -> None:
    """Write past `maxmemory`, first shrinking the replication backlog so that it leaves room for values."""
    connection.ask("CONFIG", "SET", "repl-backlog-size", "16kb")
    used = next(
        int(line.partition(":")[2])
        for line in connection.ask("INFO", "memory").splitlines()
        if line.startswith("used_memory:")
    )
    connection.ask("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    connection.ask("CONFIG", "SET", "maxmemory", str(used + ROOM_BYTES))
    for number in range(FILLER_KEYS):
        connection.send("SET", f"filling{number + 1}", VALUE)
    for _ in range(FILLER_KEYS):
        connection.receive()
