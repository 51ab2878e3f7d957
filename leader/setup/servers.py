"""Check the listed Redis servers before this machine becomes a node."""

import asyncio
import socket
from contextlib import suppress

from leader.config.model import Config
from leader.errors import Refused
from leader.instances.error_replies import RedisProblemKind
from leader.instances.fanout import REQUEST_TIMEOUT_NS, request_all
from leader.instances.problems import RedisProblem
from leader.protocol.calls import HeartbeatReply
from leader.setup.redis_server import find_local_server, find_program

UNREACHABLE_ERRORS = {
    RedisProblemKind.REFUSED,
    RedisProblemKind.UNREACHABLE,
    RedisProblemKind.TIMEOUT,
    RedisProblemKind.RESOLVER_HUNG,
    RedisProblemKind.NAME_NOT_FOUND,
}
"""The errors expected from a machine whose server has not been started yet."""

DNS_ERRORS = {RedisProblemKind.NAME_NOT_FOUND, RedisProblemKind.RESOLVER_HUNG}
"""The errors for a host name that does not resolve."""


def query_servers(config: Config) -> dict[str, HeartbeatReply | RedisProblem]:
    """Send a read-only request to each Redis server and return its reply or error."""
    return asyncio.run(
        request_all(
            config, lambda instance: instance.call([], registration="", timeout_ns=REQUEST_TIMEOUT_NS)
        )
    )


def check_local_server(config: Config) -> None:
    """Check that this machine's Redis server, if it has one, is running or can be started.

    Raises:
        InstanceError: neither Redis nor Valkey is installed.
        Refused: another program uses the port.
    """
    own = find_local_server(config)
    if own is None:
        return
    find_program()
    instance, address = own
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with suppress(OSError), socket.create_server((address, instance.port), family=family):
        return
    if not isinstance(query_servers(config)[instance.name], HeartbeatReply):
        raise Refused(
            f"another program uses port {instance.port} of {address}, which the local Redis server needs: "
            f"find it with `ss -ltnp sport = :{instance.port}`, and end it"
        )


def check_unused(config: Config) -> None:
    """Check that no server is running yet at the addresses of a new cluster.

    Raises:
        Refused: a server responds, or a host name does not resolve.
    """
    for name, result in query_servers(config).items():
        if isinstance(result, RedisProblem) and result.kind in DNS_ERRORS:
            raise Refused(result.message)
        if isinstance(result, HeartbeatReply) or result.kind not in UNREACHABLE_ERRORS:
            raise Refused(
                f"a server answers at {name.removesuffix('/0')} already, so this would be another cluster: "
                "to join that one, run `leader setup --token` there and `leader setup --join` here"
            )


def check_voters(config: Config) -> None:
    """Check that all Redis servers can vote and store no conflicting configuration.

    Raises:
        Refused: a server is unusable.
    """
    for result in query_servers(config).values():
        if isinstance(result, RedisProblem):
            raise Refused(result.message)
        _check_stored_configuration(config, result)


def check_cluster(config: Config) -> None:
    """Check that a join token's cluster accepts this machine, or that this is its first server.

    Raises:
        Refused: the token belongs to another cluster, or no server is reachable.
    """
    found = query_servers(config).values()
    replies = [result for result in found if isinstance(result, HeartbeatReply)]
    problems = [result for result in found if isinstance(result, RedisProblem)]
    rejections = [problem for problem in problems if problem.kind not in UNREACHABLE_ERRORS]
    if rejections and not replies:
        raise Refused(
            f"this join token is outdated or from another cluster; the servers reject it: {rejections[0]}"
        )
    if not replies and find_local_server(config) is None:
        raise Refused(f"no server of this token's cluster can be reached from here: {problems[0]}")
    for reply in replies:
        _check_stored_configuration(config, reply)


def _check_stored_configuration(config: Config, reply: HeartbeatReply) -> None:
    stored, own = reply.configuration, config.configuration()
    if stored and stored != own and (stored.generation > own.generation or not stored.is_adjacent_to(own)):
        raise Refused(
            f"node {reply.configured_by} has led cluster {config.cluster} there with other servers or "
            "another lease: use the join token from `leader setup --token` on that node"
        )
