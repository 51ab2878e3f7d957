"""Builds the package on Debian 13, and boots Debian 13 machines on which apt can install it."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.packaging.bare import bare_machines
from tests.packaging.built import download_locked_wheels
from tests.packaging.machine import SHARED, Machine, machine
from tests.support.node import PROJECT

PYTHON_VERSION = "3.13"

APT_CONFIGURATION = """\
APT::Get::Assume-Yes "true";
APT::Install-Recommends "false";
"""
"""The README's commands would ask for confirmation, and apt's cache has no recommended packages."""


def build_on_debian13(root: Path, directory: Path) -> None:
    """Run `make deb` on Debian 13 in a copy of the working tree, and copy the package to `directory`."""
    with machine(root) as builder:
        ignored = shutil.ignore_patterns(".*", "build", "dist", "__pycache__")
        shutil.copytree(PROJECT, builder.shared / "source", ignore=ignored)
        download_locked_wheels(builder.shared / "wheels", PYTHON_VERSION)
        offline = f"PIP_NO_INDEX=1 PIP_FIND_LINKS={SHARED}/wheels"
        builder.do(f"cd {SHARED}/source; {offline} make deb", within_s=400)
        shutil.copytree(builder.shared / "source/dist", directory)


@contextmanager
def debian13_machines(root: Path, package: Path, *addresses: str) -> Iterator[list[Machine]]:
    """Boot one machine per address, with cron running and the package not yet installed."""
    with bare_machines(package, addresses, root) as nodes:
        for node in nodes:
            node.write("/etc/apt/apt.conf.d/90test", APT_CONFIGURATION)
            node.do("systemctl start cron")
        yield nodes
