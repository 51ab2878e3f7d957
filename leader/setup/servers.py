"""Check the listed Redis servers before this machine becomes a node."""

import asyncio
import socket
from contextlib import suppress

from leader.config.model import Config
from leader.errors import Refused
from leader.instances.error_replies import Kind
from leader.instances.fanout import PATIENCE_NS, each
from leader.instances.problems import Problem
from leader.protocol.calls import Reply
from leader.setup.redis_server import find_program, own_server

SILENT = {Kind.REFUSED, Kind.UNREACHABLE, Kind.TIMEOUT, Kind.RESOLVER_HUNG, Kind.NAME_NOT_FOUND}
"""The errors expected from a machine whose server has not been started yet."""

NAMELESS = {Kind.NAME_NOT_FOUND, Kind.RESOLVER_HUNG}
"""The errors for a host name that does not resolve."""


def ask(config: Config) -> dict[str, Reply | Problem]:
    """Send a read-only request to each Redis server and return its reply or error."""
    return asyncio.run(
        each(config, lambda instance: instance.call([], registration="", timeout_ns=PATIENCE_NS))
    )


def check_own(config: Config) -> None:
    """Check that this machine's Redis server, if it has one, is running or can be started.

    Raises:
        InstanceError: neither Redis nor Valkey is installed.
        Refused: another program uses the port.
    """
    own = own_server(config)
    if own is None:
        return
    find_program()
    instance, address = own
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with suppress(OSError), socket.create_server((address, instance.port), family=family):
        return
    if not isinstance(ask(config)[instance.name], Reply):
        raise Refused(
            f"another program uses port {instance.port} of {address}, which the local Redis server needs: "
            f"find it with `ss -ltnp sport = :{instance.port}`, and end it"
        )


def check_unused(config: Config) -> None:
    """Check that no server is running yet at the addresses of a new cluster.

    Raises:
        Refused: a server responds, or a host name does not resolve.
    """
    for name, answer in ask(config).items():
        if isinstance(answer, Problem) and answer.kind in NAMELESS:
            raise Refused(answer.sentence)
        if isinstance(answer, Reply) or answer.kind not in SILENT:
            raise Refused(
                f"a server answers at {name.removesuffix('/0')} already, so this would be another cluster: "
                "to join that one, run `leader setup --token` there and `leader setup --join` here"
            )


def check_voters(config: Config) -> None:
    """Check that all Redis servers can vote and store no conflicting configuration.

    Raises:
        Refused: a server is unusable.
    """
    for answer in ask(config).values():
        if isinstance(answer, Problem):
            raise Refused(answer.sentence)
        _check_kept(config, answer)


def check_cluster(config: Config) -> None:
    """Check that a join token's cluster accepts this machine, or that this is its first server.

    Raises:
        Refused: the token belongs to another cluster, or no server is reachable.
    """
    found = ask(config).values()
    replies = [answer for answer in found if isinstance(answer, Reply)]
    problems = [answer for answer in found if isinstance(answer, Problem)]
    strange = [problem for problem in problems if problem.kind not in SILENT]
    if strange and not replies:
        raise Refused(
            f"this join token is outdated or from another cluster; the servers reject it: {strange[0]}"
        )
    if not replies and own_server(config) is None:
        raise Refused(f"no server of this token's cluster can be reached from here: {problems[0]}")
    for reply in replies:
        _check_kept(config, reply)


def _check_kept(config: Config, reply: Reply) -> None:
    kept, own = reply.configuration, config.configuration()
    if kept and kept != own and (kept.generation > own.generation or not kept.is_beside(own)):
        raise Refused(
            f"node {reply.configured_by} has led cluster {config.cluster} there with other servers or "
            "another lease: use the join token from `leader setup --token` on that node"
        )
