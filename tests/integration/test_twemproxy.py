"""twemproxy cannot carry an agent's commands, and the doctor names it as a cause."""

import socket
from pathlib import Path

import pytest

from tests.integration.doctor_runs import run_doctor
from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.polling import until
from tests.support.ports import free_port
from tests.support.processes import running

pytestmark = [pytest.mark.stage("timing"), pytest.mark.needs("nutcracker")]
CONFIGURATION = """\
pool:
  listen: 127.0.0.1:{port}
  redis: true
  servers:
    - {server}:1
"""


def answers_ping(port: int) -> bool:
    """Return whether the proxy is ready."""
    with socket.socket() as client:
        if client.connect_ex(("127.0.0.1", port)):
            return False
        client.sendall(b"*1\r\n$4\r\nPING\r\n")
        return client.recv(64) == b"+PONG\r\n"


@pytest.mark.parametrize("database", [0, 5])
def test_doctor_names_twemproxy_when_it_closes_the_connection(database: int, tmp_path: Path) -> None:
    """It closes at CLIENT, or already at SELECT, without an error reply."""
    port, file = free_port(), tmp_path / "nutcracker.yml"
    command = ["nutcracker", "--conf-file", file, "--stats-addr=127.0.0.1", f"--stats-port={free_port()}"]
    with quorum_of(1) as quorum, short_directory() as directory:
        server = quorum.urls[0].removeprefix("unix://").partition("?")[0]
        file.write_text(CONFIGURATION.format(port=port, server=server))
        with running([*command, "--output", tmp_path / "log"]):
            until(lambda: answers_ping(port), "the proxy answers")
            node = Cluster(directory, Settings([f"redis://127.0.0.1:{port}/{database}"]), "").add("a")
            (finding,) = run_doctor(node)["instance-connection-lost"]
    assert "twemproxy" in finding["remedy"]
