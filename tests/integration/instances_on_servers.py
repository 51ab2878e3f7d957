"""What the tests of instances on real servers share: which servers, one of them, and an agent's hand."""

import contextlib
import itertools
import shutil
import tempfile
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import redis

from leader.instances.embedded import LocalRedisServers, SocketKind
from leader.instances.endpoint import RedisCredentials
from leader.instances.instance import RedisServerClient
from leader.protocol.calls import (
    HeartbeatReply,
    LeaseHolder,
    LeaseOperation,
    LeaseOperationResult,
    LeaseRequest,
    QuorumConfiguration,
    RawNodeRegistryEntry,
)
from tests.support.polling import until
from tests.support.ports import keep_ports
from tests.support.servers import PROGRAMS, server_program

__all__ = [
    "CONFIGURATION",
    "NS_PER_MS",
    "PROGRAMS",
    "TIMEOUT_NS",
    "Hand",
    "admin",
    "back_up",
    "hand_on",
    "holder",
    "replication_id",
    "server_program",
    "servers",
    "short_directory",
]

NS_PER_MS = 1_000_000
TIMEOUT_NS = 5_000 * NS_PER_MS
CONFIGURATION = QuorumConfiguration(1, "f" * 16, 10_000)


@contextlib.contextmanager
def short_directory() -> Iterator[Path]:
    """A directory whose path leaves room for a Unix socket's."""
    directory = Path(tempfile.mkdtemp(prefix="leader-"))
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


@contextlib.contextmanager
def servers(
    program: str,
    count: int = 1,
    transport: SocketKind = "unix",
    *,
    save: bool = False,
    options: Sequence[str] = (),
) -> Iterator[LocalRedisServers]:
    """Some running servers of one of `PROGRAMS`."""
    with short_directory() as directory:
        quorum = LocalRedisServers(
            directory, count, transport, save=save, options=options, program=server_program(program)
        )
        keep_ports(quorum.urls)
        with quorum:
            yield quorum


@dataclass
class Hand:
    """An agent's hand on one instance: draws nonces, and asks for one thing at a time."""

    instance: RedisServerClient
    known_term: int = 0
    nonces: "itertools.count[int]" = field(default_factory=lambda: itertools.count(1))

    def call(self, operation: LeaseOperation, election: str = "default") -> LeaseRequest:
        """A call with a nonce of its own."""
        return LeaseRequest(election, f"{self.instance.name}-{next(self.nonces)}", self.known_term, operation)

    async def send(
        self,
        *calls: LeaseRequest,
        registration: str = "",
        timeout_ns: int = TIMEOUT_NS,
    ) -> HeartbeatReply:
        """The instance's reply to these calls."""
        return await self.instance.call(calls, registration=registration, timeout_ns=timeout_ns)

    async def registry(self) -> tuple[RawNodeRegistryEntry, ...]:
        """The nodes that it shows."""
        return await self.instance.read_registry(timeout_ns=TIMEOUT_NS)

    async def ask(self, operation: LeaseOperation, election: str = "default") -> LeaseOperationResult:
        """The answer to one operation."""
        return (await self.send(self.call(operation, election))).results[0]


@contextlib.asynccontextmanager
async def hand_on(
    url: str,
    *,
    name: str = "a",
    node: str = "n1",
    configuration: QuorumConfiguration = CONFIGURATION,
    credentials: RedisCredentials | None = None,
) -> AsyncIterator[Hand]:
    """A hand, closed at the end."""
    instance = RedisServerClient(
        name, url, cluster="test", node=node, configuration=configuration, credentials=credentials
    )
    try:
        yield Hand(instance)
    finally:
        await instance.close()


def admin(server: LocalRedisServers, *command: str, index: int = 0) -> Any:
    """Another program's command on a server."""
    with redis.Redis.from_url(server.urls[index], decode_responses=True) as client:
        return client.execute_command(*command)


def replication_id(server: LocalRedisServers, index: int = 0) -> str:
    """Its `master_replid`, which is no number even if all its signs are digits."""
    with redis.Redis.from_url(server.urls[index]) as client:
        client.set_response_callback("INFO", bytes.decode)
        return str(client.execute_command("INFO", "replication")).partition("master_replid:")[2][:40]


def back_up(server: LocalRedisServers, index: int = 0) -> None:
    """Ask for a copy of all it has, as `redis-cli --rdb` does: by being its replica for a moment.

    It leaves before the server has begun to save, whose own snapshot would be another one then.
    """
    admin(server, "CONFIG", "SET", "repl-diskless-sync", "yes", index=index)
    with redis.Redis.from_url(server.urls[index], single_connection_client=True) as replica:
        assert replica.connection is not None
        replica.execute_command("REPLCONF", "capa", "eof")
        replica.connection.send_command("SYNC")
        until(lambda: admin(server, "INFO", "replication", index=index)["connected_slaves"], "it is there")


def holder(term: int, node: str = "n1", incarnation: str = "i1") -> LeaseHolder:
    """A holder in few words."""
    return LeaseHolder(node, incarnation, term)
