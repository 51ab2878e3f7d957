"""Give a machine what an installation with pip starts from: Python, the source, wheels and Redis servers."""

import re
import shutil
from functools import cache
from pathlib import Path

from tests.e2e.installed import run
from tests.packaging.machine import SHARED, Machine
from tests.support.node import PROJECT
from tests.support.pages import blocks
from tests.support.polling import until

INSTALL, INSTALL_WITH_PIPX, INSTALL_WITH_UV = blocks("sh", "With pip")
(INSTALL_PYTHON,) = blocks("sh", "Getting Python 3.15")
(UPGRADE,) = blocks("sh", "Upgrading")
CREATE_ENVIRONMENT = "\n".join(INSTALL.splitlines()[:2])
INSTALL_SERVICE = "/opt/leader/bin/leader setup --install-service"
SOURCE = f"{SHARED}/source"
LIST_FILES = "find /etc /opt /usr/bin /usr/local/bin /var/lib ! -path '/var/lib/systemd*' ! -name '*.pyc'"
"""Lists the places to which an installation writes."""


@cache
def download_python() -> None:
    """Fill root's package cache of micromamba, which the machines see."""
    source = ["--override-channels", "--channel=conda-forge", "python=3.15"]
    run(["micromamba", "create", "--yes", "--download-only", f"--prefix={PROJECT}/build/unused", *source])


def install_python(node: Machine) -> None:
    """Follow the manual. The machine has no network, and its PATH lacks /usr/local/bin."""
    download_python()
    node.do("rm -f /usr/local/bin/python3.15; ln -sf /usr/local/bin/python3.15 /usr/bin")
    tools = f"export HOME=/root MAMBA_OFFLINE=true PATH=$PATH:{Path(shutil.which('micromamba')).parent}"
    node.do(f"set -e; {tools}\n{INSTALL_PYTHON}", within_s=400)


def provide_source(node: Machine, wheels: Path) -> None:
    """Install Python, copy the working tree to `SOURCE`, and let pip and uv use `wheels` as their index."""
    install_python(node)
    ignored = shutil.ignore_patterns(".*", "build", "dist", "tests", "__pycache__")
    shutil.copytree(PROJECT, node.shared / "source", ignore=ignored)
    shutil.copytree(wheels, node.shared / "wheels")
    node.do("rm -rf /etc/xdg/pip /root/.config/pip /root/.config/uv /root/.pip")  # the host's settings
    node.write("/etc/pip.conf", f"[global]\nno-index = true\nfind-links = {SHARED}/wheels\n")
    node.write("/etc/uv/uv.toml", f'offline = true\nno-index = true\nfind-links = ["{SHARED}/wheels"]\n')


def run_in_source(node: Machine, block: str, user: str = "root") -> str:
    """Run a block of the manual in the source, stopping at the first error, and return its output."""
    return node.do(f"set -e; cd {SOURCE}\n{block}", user, within_s=400)


def start_listed_servers(node: Machine, command: str) -> None:
    """Run a Redis server at each URL of a command, also after a reboot. The machine gets their addresses."""
    node.write(
        "/etc/systemd/system/existing@.service",
        "[Service]\n"
        "ExecStart=@/usr/bin/redis-check-rdb redis-server --bind %i --protected-mode no --save ''\n"
        "[Install]\nWantedBy=multi-user.target\n",
    )
    for address in re.findall(r"redis://([\d.]+)", command):
        node.do(f"ip address replace {address}/32 dev lo; systemctl enable --now existing@{address}")
        until(lambda address=address: f"{address}:6379" in node.do("ss -ltn"), "the server listens")
