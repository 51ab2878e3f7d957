"""The user data for a Redis server writes a valid configuration for any password."""

import os
import socket
import subprocess
from pathlib import Path

import pytest
import redis

from tests.support.node import PROJECT
from tests.support.polling import until
from tests.support.processes import running
from tests.support.servers import installed_servers, server_program

SCRIPT = PROJECT / "examples" / "aws" / "redis.sh"
CONFIGURATION = "/etc/redis/redis.conf"
EMPTY_SCRIPT = "#!/bin/sh\n"


def accepts_connections(path: Path) -> bool:
    """Return whether a server listens on this socket. The file exists slightly earlier."""
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(str(path)) == 0


@pytest.mark.parametrize("password", ["s3cret", "two words", "q\"x'y", "#>$HOME%s\\", "käse"])
def test_password_with_special_characters_authenticates(tmp_path: Path, password: str) -> None:
    """`aws`, `apt-get` and `systemctl` are stubs, of which `aws` prints the password."""
    for command in ("apt-get", "systemctl", "aws"):
        (tmp_path / command).write_text(
            EMPTY_SCRIPT + ('printf "%s\\n" "$PASSWORD"\n' if command == "aws" else "")
        )
        (tmp_path / command).chmod(0o755)
    configuration, socket_path = tmp_path / "redis.conf", tmp_path / "socket"
    script = SCRIPT.read_text()
    assert CONFIGURATION in script
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "PASSWORD": password}
    subprocess.run(
        ["/bin/sh", "-c", script.replace(CONFIGURATION, str(configuration))], env=environment, check=True
    )
    assert password not in configuration.read_text()
    places = ["--port", "0", "--unixsocket", str(socket_path), "--dir", str(tmp_path)]
    program = installed_servers().get("redis") or server_program("valkey")
    with running([str(program), str(configuration), *places]):
        until(lambda: accepts_connections(socket_path), "the server listens")
        with redis.Redis(unix_socket_path=str(socket_path), username="agent", password=password) as client:
            assert client.ping()
