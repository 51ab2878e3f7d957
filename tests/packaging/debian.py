"""Boots minimal Debian machines, without Python, on which apt can install the package."""

import json
import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.packaging.bare import bare_machines
from tests.packaging.machine import Machine
from tests.support.node import PROJECT
from tests.support.requirements import skip_for

INSTALL_TIMEOUT_S = 200
API_REQUEST = """
import http.client, socket, sys
connection = http.client.HTTPConnection("localhost")
connection.sock = socket.socket(socket.AF_UNIX)
connection.sock.connect("/run/leader/leader.sock")
connection.request("GET", sys.argv[1])
print(connection.getresponse().read().decode())
"""
APT_CONFIGURATION = """\
APT::Get::Assume-Yes "true";
APT::Install-Recommends "false";
"""
"""The README's commands would ask for confirmation, and apt's cache has no recommended packages."""


def debian_root(version: int) -> Path:
    """Return the root directory of a Debian version, which tests must not modify."""
    root = Path(os.environ.get("LEADER_TEST_DEBIAN_DIR") or PROJECT / "build", f"debian{version}")
    if not (root / "etc/debian_version").exists():
        skip_for(".ci/debian")
    return root


@contextmanager
def debian_machines(root: Path, package: Path, *addresses: str) -> Iterator[list[Machine]]:
    """Boot one machine per address, with cron running and the package not yet installed."""
    with bare_machines(package, addresses, root) as nodes:
        for node in nodes:
            node.write("/etc/apt/apt.conf.d/90test", APT_CONFIGURATION)
            node.do("systemctl start cron")
        yield nodes


def api_document(node: Machine, path: str) -> dict[str, Any]:
    """Return a JSON document from the agent's socket."""
    return dict(json.loads(node.do(f"/usr/lib/leader/bin/python -c {shlex.quote(API_REQUEST)} {path}")))
