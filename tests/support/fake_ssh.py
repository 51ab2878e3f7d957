"""A stand-in for ssh between two nodes on this machine."""

import os
import shlex

from tests.support.node import Node


def connect_by_fake_ssh(node: Node, remote: Node) -> None:
    """Give `node` an ssh program that runs the remote side with the file and agent of `remote`."""
    environment = remote.base_environment() | {"LEADER_CONFIG": str(remote.config)}
    variables = [f"{name}={value}" for name, value in environment.items()]
    ssh = node.directory / "bin" / "ssh"
    ssh.parent.mkdir()
    ssh.write_text(f"#!/bin/sh\nexec env {shlex.join([*variables, *remote.command('quorum', '--serve')])}\n")
    ssh.chmod(0o755)
    node.environment["PATH"] = os.pathsep.join((str(ssh.parent), os.environ["PATH"]))
