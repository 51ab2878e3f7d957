"""What do the listed servers say to a machine that is about to be a node, and can it run its own?"""

import asyncio
import socket
from contextlib import suppress

from leader.cli.quorum import PATIENCE_NS, each
from leader.cli.redis import find_program, own_server
from leader.config.model import Config
from leader.errors import Refused
from leader.instances.error_replies import Kind
from leader.instances.problems import Problem
from leader.protocol.calls import Reply

SILENT = {Kind.REFUSED, Kind.UNREACHABLE, Kind.TIMEOUT, Kind.RESOLVER_HUNG, Kind.NAME_NOT_FOUND}
"""What is found where no server runs yet."""

NAMELESS = {Kind.NAME_NOT_FOUND, Kind.RESOLVER_HUNG}
"""What is found where no machine can be meant."""


def ask(config: Config) -> dict[str, Reply | Problem]:
    """What each server answers, or why it does not; nothing is changed there."""
    return asyncio.run(
        each(config, lambda instance: instance.call([], registration="", timeout_ns=PATIENCE_NS))
    )


def check_own(config: Config) -> None:
    """Return if this machine can run its server, or runs it, or has none.

    Raises:
        InstanceError: there is no program for it.
        Refused: another program has its port.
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
            f"a program has port {instance.port} of {address}, which this machine's Redis server needs: "
            f"find it with `ss -ltnp sport = :{instance.port}`, and end it"
        )


def check_unused(config: Config) -> None:
    """Return if no server runs yet on the machines that are to get one.

    Raises:
        Refused: one does, or there can be no such machine.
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
    """Return if all these servers vote, and for no other nodes.

    Raises:
        Refused: one does not.
    """
    for answer in ask(config).values():
        if isinstance(answer, Problem):
            raise Refused(answer.sentence)
        _check_kept(config, answer)


def check_cluster(config: Config) -> None:
    """Return if a token's cluster lets this machine in, or if this is the first of its servers.

    Raises:
        Refused: the token is not of the cluster that runs there, or nobody is there.
    """
    found = ask(config).values()
    replies = [answer for answer in found if isinstance(answer, Reply)]
    problems = [answer for answer in found if isinstance(answer, Problem)]
    strange = [problem for problem in problems if problem.kind not in SILENT]
    if strange and not replies:
        raise Refused(f"this token is old, or another cluster's, for its servers refuse it: {strange[0]}")
    if not replies and own_server(config) is None:
        raise Refused(f"no server of this token's cluster can be reached from here: {problems[0]}")
    for reply in replies:
        _check_kept(config, reply)


def _check_kept(config: Config, reply: Reply) -> None:
    kept, own = reply.configuration, config.configuration()
    if kept and kept != own and (kept.generation > own.generation or not kept.is_beside(own)):
        raise Refused(
            f"node {reply.configured_by} has led cluster {config.cluster} there with other servers or "
            "another lease: take what `leader setup --token` prints on that node"
        )
