"""Machines in namespaces on which tests run `leader setup`."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.node import PROJECT
from tests.support.polling import until
from tests.support.shell import Shell, network, shells

needs_setup_machines = pytest.mark.needs("root", "unshare", "nsenter", "ip", "openssl", "redis-check-rdb")
ADDRESS, UNUSED_ADDRESS = "10.0.0.11", "10.0.9.99"
COMMAND = f"""
printf '#!/bin/sh\\nPYTHONPATH={PROJECT} exec {sys.executable} -m leader "$@"\\n' > /usr/bin/leader
chmod 755 /usr/bin/leader
rm -rf /etc/leader
mkdir /etc/leader
"""

SHOW_FILES = "ls -l --time-style=full-iso /etc/leader; cat /etc/leader/*"
CONFIG_FILE = "/etc/leader/leader.toml"


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[list[Shell]]:
    """Run two machines that share one address, so that only the first can have a server."""
    with network([ADDRESS]) as keeper, shells(keeper, ["web-1", "web-2"], tmp_path) as found:
        for node in found:
            assert node.run(COMMAND).code == 0
        yield found


def assert_refused(node: Shell, line: str, told: str) -> None:
    """Check that the command fails with this one-line error, and changes no file."""
    before = node.run(SHOW_FILES).said
    said, code = node.run(line)
    assert (told in said, code > 0, said.count("\n")) == (True, True, 1), said
    assert node.run(SHOW_FILES).said == before


def start_server(node: Shell, port: int = 6379, options: str = "") -> str:
    """Start an external Redis server, and return its URL."""
    node.run(f"redis-server --port {port} --protected-mode no --save '' {options} > /run/redis.log 2>&1 &")
    until(lambda: node.run(f"redis-cli -p {port} ping").code == 0, "the server is up")
    return f"redis://{ADDRESS}:{port}"
