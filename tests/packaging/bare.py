"""Machines with nothing but Debian, which reach each other; the package lies there, not installed."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.examples.street import connected
from tests.packaging.machine import SHARED, Machine, machine

ADDRESSES = ("10.0.0.11", "10.0.1.11", "10.0.2.11", "10.0.3.11", "10.0.4.11")
PACKAGE = "leader_test_amd64.deb"
"""As the README calls it."""

BARE = """
hostname {name}
rm -f /usr/bin/redis-server /usr/bin/redis-cli /etc/cron.d/*
"""
"""What is left of Redis is what Debian's redis-tools brings, without the package redis-server."""


@contextmanager
def bare_machines(package: Path, addresses: Sequence[str] = ADDRESSES[:3]) -> Iterator[list[Machine]]:
    """One machine for each address; they are called web1, web2 and so on."""
    with ExitStack() as stack:
        machines = [stack.enter_context(machine()) for _ in addresses]
        places = [f"{address}/16" for address in addresses]
        stack.enter_context(connected([booted.first for booted in machines], places))
        for number, booted in enumerate(machines, start=1):
            shutil.copy(package, booted.shared / PACKAGE)
            booted.do(BARE.format(name=f"web{number}"))
        yield machines


def typed(block: str) -> str:
    """A block of the README, typed where the package lies; it ends where a command fails."""
    return f"set -e; cd {SHARED}\n{block}"


def token_of(node: Machine) -> str:
    """The line that other machines join with."""
    return node.do("leader setup --token")


def join(node: Machine, token: str) -> str:
    """What `leader setup --join` says to a token that is piped in."""
    node.write("/run/token", token, 0o600)
    return node.do("leader setup --join < /run/token; rm /run/token")
