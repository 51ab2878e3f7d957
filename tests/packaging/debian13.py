"""Boots Debian 13 machines on which apt can install the package."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.packaging.bare import bare_machines
from tests.packaging.machine import Machine

PYTHON_VERSION = "3.13"

APT_CONFIGURATION = """\
APT::Get::Assume-Yes "true";
APT::Install-Recommends "false";
"""
"""The README's commands would ask for confirmation, and apt's cache has no recommended packages."""


@contextmanager
def debian13_machines(root: Path, package: Path, *addresses: str) -> Iterator[list[Machine]]:
    """Boot one machine per address, with cron running and the package not yet installed."""
    with bare_machines(package, addresses, root) as nodes:
        for node in nodes:
            node.write("/etc/apt/apt.conf.d/90test", APT_CONFIGURATION)
            node.do("systemctl start cron")
        yield nodes
