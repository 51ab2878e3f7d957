"""Networked machines with plain Debian and a copy of the package, not yet installed."""

import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.examples.street import connected
from tests.packaging.installed import restore_bytecode
from tests.packaging.machine import HOST_ROOT, SHARED, Machine, machine

ADDRESSES = ("10.0.0.11", "10.0.1.11", "10.0.2.11", "10.0.3.11", "10.0.4.11")
PACKAGE = "leader_test_amd64.deb"
"""The file name to use in the README's commands."""

BARE = """
hostname {name}
echo {name} > /etc/hostname
rm -f /usr/bin/redis-server /usr/bin/redis-cli /etc/cron.d/*
"""
"""Leaves only files from Debian's redis-tools, as if the redis-server package were not installed."""


@contextmanager
def bare_machines(
    package: Path,
    addresses: Sequence[str] = ADDRESSES[:3],
    root: Path = HOST_ROOT,
    bytecode: Path | None = None,
) -> Iterator[list[Machine]]:
    """Boot one machine per address, named web1, web2 and so on. See `installed` for `bytecode`."""
    with ExitStack() as stack:
        machines = [stack.enter_context(machine(root)) for _ in addresses]
        places = [f"{address}/16" for address in addresses]
        stack.enter_context(connected([booted.first for booted in machines], places))
        for number, booted in enumerate(machines, start=1):
            shutil.copy(package, booted.shared / PACKAGE)
            booted.do(BARE.format(name=f"web{number}"))
            if bytecode:
                restore_bytecode(booted, bytecode)
        yield machines


def readme_script(block: str) -> str:
    """Return a script that runs a README block in the package's directory and stops at the first error."""
    return f"set -e; cd {SHARED}\n{block}"


def token_of(node: Machine) -> str:
    """Return the join token."""
    return node.do("leader setup --token")


def join(node: Machine, token: str) -> str:
    """Pipe a token into `leader setup --join`, and return the output."""
    node.write("/run/token", token, 0o600)
    return node.do("leader setup --join < /run/token; rm /run/token")
