"""The user data of a Redis server: what it writes is what Redis reads, whatever the password."""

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
NOTHING = "#!/bin/sh\n"


def accepts_connections(path: Path) -> bool:
    """Return whether a server listens on this socket. The file exists slightly earlier."""
    with socket.socket(socket.AF_UNIX) as client:
        return client.connect_ex(str(path)) == 0


@pytest.mark.parametrize("password", ["s3cret", "two words", "q\"x'y", "#>$HOME%s\\", "käse"])
def test_a_password_with_any_signs_opens_the_server(tmp_path: Path, password: str) -> None:
    """The commands of Amazon, of packages and of services do nothing but say the password."""
    for command in ("apt-get", "systemctl", "aws"):
        (tmp_path / command).write_text(
            NOTHING + ('printf "%s\\n" "$PASSWORD"\n' if command == "aws" else "")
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
