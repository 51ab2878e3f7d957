"""Install a package on a test machine, and wait for its agent."""

import shutil
from pathlib import Path

from leader import __version__
from tests.packaging.installed import INSTALLER, wait_until_leader
from tests.packaging.machine import SHARED, Machine
from tests.support.polling import until


def install(host: Machine, package: Path, commands: dict[str, str] = INSTALLER) -> str:
    """Install a package and return all output."""
    shutil.copy(package, host.shared)
    return host.do(f"{commands[package.suffix]} {SHARED}/{package.name} 2>&1", within_s=180)


def wait_for_leader(host: Machine, version: str = __version__) -> None:
    """Wait until an agent of that version leads."""
    running = f"grep version= /var/log/leader.log | tail -1 | grep -F version={version}"
    until(lambda: host.succeeds(f"{running} && leader is-leader"), f"version {version} leads")


def wait_for_version(node: Machine, version: str) -> None:
    """Wait until the agent runs this version, and leads."""
    until(lambda: f'"version": "{version}' in node.run("leader status --json").output, f"{version} runs")
    wait_until_leader(node)
