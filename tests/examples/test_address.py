"""The virtual IP example, on separate virtual hosts: the address is on the node that leads."""

import fcntl
import json
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.examples.as_told import environment_of
from tests.examples.running import started
from tests.examples.street import VirtualHost, virtual_network
from tests.support.agents import PROJECT, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.examples import example
from tests.support.polling import always, until
from tests.support.processes import running
from tests.support.slow_reload import SLOW_RELOAD_S, stalled_reload

pytestmark = [
    pytest.mark.timeout(240),  # many processes, on a machine that may be busy
    pytest.mark.xdist_group("examples-address"),
    pytest.mark.needs("root", "ip", "arping", "flock", "nsenter"),
]
HOOK, CONFIGURATION = example("address/address.sh"), example("address/leader.toml")
LEASE = tomllib.loads(CONFIGURATION.read_text())["quorum"]["lease"]
VIRTUAL = "10.9.0.100"
PORT = 8009
CLIENT = f"""
import json, time
from http.client import HTTPConnection, HTTPException

while True:
    connection = HTTPConnection("{VIRTUAL}", {PORT}, timeout=0.5)
    try:
        connection.request("GET", "/leader")
        print(json.loads(connection.getresponse().read())["node"], flush=True)
    except (OSError, HTTPException, ValueError):
        print("nobody", flush=True)
    connection.close()
    time.sleep(0.02)
"""
"""A client that keeps printing which node responds at the virtual address."""


class Network:
    """Three nodes on their own hosts, and a client on a fourth."""

    def __init__(self, cluster: Cluster, hosts: dict[str, VirtualHost], responses: Path) -> None:
        self.cluster = cluster
        self.hosts = hosts
        self._responses = responses

    def has_the_address(self, node: Node) -> bool:
        """Return whether the node's network interface has the virtual address."""
        return VIRTUAL in self.hosts[node.name].addresses()

    def wait_for_address(self, other_than: Node | None = None) -> Node:
        """Wait until only the leader has the address and the client reaches it, and return the leader."""

        def arrived() -> Node | None:
            begin, leader = len(self._responses.read_text()), self.cluster.leader()
            if leader is None or leader is other_than or not self._is_only_at(leader):
                return None
            until(lambda: len(self._responses.read_text()) > begin + 2, "the client has sent another request")
            return leader if self._responses.read_text()[begin:].split()[-1] == leader.name else None

        return until(arrived, f"the address is on a leader other than {other_than}")

    def _is_only_at(self, node: Node) -> bool:
        powered = [self.cluster.nodes[name] for name in self.hosts]
        return [other for other in powered if self.has_the_address(other)] == [node]


@pytest.fixture
def network() -> Iterator[Network]:
    """Run the nodes with the example's hooks and service, and a client that keeps sending requests."""
    with ExitStack() as stack:
        quorum, directory = stack.enter_context(quorum_of()), stack.enter_context(short_directory())
        *hosts, outside = stack.enter_context(virtual_network(4))
        hook = json.dumps([f"{HOOK} {VIRTUAL}/24 eth0"])
        more = f'on_gained = {hook}\non_lost = {hook}\n[api]\nlisten = "0.0.0.0:{PORT}"'
        settings = Settings(quorum.urls, LEASE, elections={"default": 100}, more=more)
        cluster = Cluster(directory, settings, "abc", quorum)
        for node, host in zip(cluster.nodes.values(), hosts, strict=True):
            node.command_prefix = host.command_prefix
            node.environment = environment_of(node)
        # Any user can lock the script, and that must not keep the address in place.
        fcntl.flock(stack.enter_context(HOOK.open()), fcntl.LOCK_EX)
        stack.enter_context(cluster)
        for node in cluster.nodes.values():
            service = [str(HOOK), f"{VIRTUAL}/24", "eth0"]
            stack.enter_context(started(node, service, {}, directory / "said"))
        responses = directory / "responses"
        caller = [*outside.command_prefix, sys.executable, "-c", CLIENT]
        with responses.open("wb") as file, running(caller, stdout=file):
            yield Network(cluster, dict(zip("abc", hosts, strict=True)), responses)


def test_virtual_address_follows_leader(network: Network) -> None:
    """It moves after a hand-over, which waits for its removal, after SIGKILL, and after a power failure."""
    cluster = network.cluster
    network.wait_for_address()
    first = cluster.settle()
    assert first.run("step-down").code == 0
    cluster.wait_for_leader(other_than=first)
    assert not network.has_the_address(first)
    assert (first.directory / "address.lock").stat().st_mode & 0o077 == 0
    second = network.wait_for_address(other_than=first)

    second.kill()
    third = network.wait_for_address(other_than=second)

    cluster.settle()
    network.hosts.pop(third.name).lose_power()
    network.wait_for_address(other_than=third)


def test_virtual_address_stays_during_a_reload_and_leaves_a_hung_agent(network: Network) -> None:
    """Neither agent responds. The hung one must lose the address before another node leads."""
    leader = network.wait_for_address()
    network.cluster.settle()
    leader.reload()
    always(lambda: network.has_the_address(leader), "the address stays after a reload", 1)
    with stalled_reload(leader):
        always(lambda: network.has_the_address(leader), "the address stays", SLOW_RELOAD_S)

    leader = network.wait_for_address()
    network.cluster.settle()
    with leader.paused():
        until(lambda: any(node.leads() for node in network.cluster.others(leader)), "another node leads")
        assert not network.has_the_address(leader)


def test_example_configuration_passes_check() -> None:
    """The file is checked unmodified, including its hooks."""
    command = [sys.executable, "-m", "leader", "config", "check", "--config", str(CONFIGURATION)]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 0, done.stderr
    assert "warning" not in done.stdout + done.stderr
