"""A machine on which the package is installed, with three servers of its own as the quorum."""

import json
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.packaging.machine import SHARED, Machine, machine

PORTS = (7001, 7002, 7003)
"""Always free, because the machine has its own network namespace."""

INSTALLER = {".deb": "dpkg --install", ".rpm": "rpm --install --nodeps"}
"""RPM dependencies are not checked, because this distribution names them differently."""

COMPILE_TIMEOUT_S = 180
"""For an installation that compiles the bytecode, which needs about 10 s of a CPU that other tests share."""

BYTECODE = "bytecode.tar"

SERVER = """\
[Service]
ExecStart=/usr/bin/redis-server --port %i --bind 127.0.0.1 --save "" --dir /tmp
"""
CONFIGURATION = """\
cluster = "test"
[quorum]
instances = {instances}
lease = "10s"
"""
"""The lease is long enough for an agent to crash and restart, even under load."""

FILE = "/etc/leader/leader.toml"


@contextmanager
def installed(package: Path, bytecode: Path | None = None) -> Iterator[Machine]:
    """Boot a machine and install the package. The agent is unconfigured and does not run yet.

    `bytecode` is the archive from `save_bytecode`, which saves the time for compiling.
    """
    with machine() as booted:
        shutil.copy(package, booted.shared / f"leader{package.suffix}")
        if bytecode:
            restore_bytecode(booted, bytecode)
        booted.do(f"{INSTALLER[package.suffix]} {SHARED}/leader{package.suffix}", within_s=COMPILE_TIMEOUT_S)
        start_servers(booted)
        yield booted


def save_bytecode(deb: Path, directory: Path) -> None:
    """Install the package, and save the bytecode that it compiles as `BYTECODE` in that directory.

    Compiling takes nine tenths of an installation's CPU time. When eight workers each boot a machine on two
    cores, they would all do that work at once, and starve each other.
    """
    with installed(deb) as booted:
        booted.do(f"find /usr/lib/leader -name __pycache__ | tar -cPf {SHARED}/{BYTECODE} --files-from -")
        directory.mkdir()
        shutil.copy(booted.shared / BYTECODE, directory)


def restore_bytecode(booted: Machine, archive: Path) -> None:
    """Unpack the saved bytecode before an installation, which then finds each file up to date."""
    shutil.copy(archive, booted.shared / BYTECODE)
    booted.do(f"umask 022; tar -xPf {SHARED}/{BYTECODE} && rm {SHARED}/{BYTECODE}")


def start_servers(booted: Machine) -> None:
    """Start the three servers."""
    booted.write("/etc/systemd/system/redis@.service", SERVER)
    booted.do("systemctl daemon-reload; systemctl start " + " ".join(f"redis@{port}" for port in PORTS))


def configure(booted: Machine, more: str = "") -> None:
    """Write the configuration, for the next start or reload."""
    instances = json.dumps([f"redis://127.0.0.1:{port}" for port in PORTS])
    booted.write(FILE, CONFIGURATION.format(instances=instances) + more)


def lead(booted: Machine, more: str = "") -> None:
    """Start the service with this configuration, and wait until the machine leads."""
    configure(booted, more)
    booted.do("systemctl daemon-reload; systemctl restart leader")
    wait_until_leader(booted)


def wait_until_leader(booted: Machine) -> None:
    """Wait until the machine leads."""
    booted.wait_for("leader", lambda: booted.succeeds("leader is-leader"), "the node leads")


def election_status(booted: Machine) -> dict[str, Any]:
    """Return the agent's status for the default election."""
    return dict(json.loads(booted.do("leader status --json --timeout 10s"))["elections"][0])


def term(booted: Machine) -> int:
    """Return the current term."""
    return int(election_status(booted)["term"])
