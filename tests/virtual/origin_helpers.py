"""Images, copies and moves of virtual machines."""

import shutil
from dataclasses import replace
from pathlib import Path
from tempfile import mkdtemp

from tests.support.node import Settings

CRONTAB = "* * * * * root leader once pay -- pay\n"


def bake_image(machine) -> Path:
    """Return a copy of a machine's state directory."""
    return shutil.copytree(machine.state, Path(mkdtemp(dir=machine.cluster.directory), "image"))


def launch(cluster, name: str, image: Path, settings: Settings | None = None):
    """Start a new machine from an image."""
    machine = cluster.install_machine(name, settings)
    shutil.copytree(image, machine.state)
    machine.start_agent()
    return machine


def renamed(cluster) -> Settings:
    """Return the settings with another cluster name."""
    return replace(cluster.settings, cluster="shop")


def on_other_database(cluster) -> Settings:
    """Return the settings with another database on the same servers."""
    return replace(cluster.settings, urls=[server.url_of_database(5) for server in cluster.servers[:3]])


def move(machine, settings: Settings) -> None:
    """Restart an agent with other settings."""
    machine.stop_agent()
    machine.configure(settings)
    machine.start_agent()


def start_on_external_servers(cluster, *names: str, crontab: str = CRONTAB, **options) -> list:
    """Start machines that host no Redis server. The time is then 01:55:50."""
    cluster.start(crontab, (), **options)
    machines = [cluster.add_machine(name, is_new=False) for name in names]
    cluster.wait_until("01:55:50")
    return machines


def starts_within(cluster, minutes: int) -> list[str]:
    """Wait for whole minutes, and return the nodes on which `pay` has started meanwhile."""
    before = len(cluster.job("pay").starts)
    cluster.wait(minutes=minutes)
    return cluster.job("pay").nodes[before:]


def leaders(cluster) -> list[str]:
    """Return the names of the machines that lead, in whichever cluster."""
    return [machine.name for machine in cluster.machines if machine.leads()]
