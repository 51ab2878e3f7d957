"""The agent as a process: duplicate agents, several elections, observers, logging and systemd."""

import json
import os
import shutil
import signal
import socket
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from tests.integration.long_leases import long_lease_cluster, unstarted_cluster
from tests.support.agents import Cluster, Node, ProcessResult, hang, term_of
from tests.support.crowd import PollingClients
from tests.support.polling import until

pytestmark = pytest.mark.xdist_group("agent-process")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run three agents that the tests share."""
    with long_lease_cluster("abc") as cluster:
        yield cluster


@pytest.fixture
def lone() -> Iterator[Cluster]:
    """Provide one node, `a`, on new servers, without starting its agent."""
    with unstarted_cluster("a") as cluster:
        yield cluster


# A second agent.


def run_agent_with_paths(node: Node, **places: Path) -> ProcessResult:
    """Run the node's agent with these paths instead of its own, expecting it to exit."""
    own = {f"LEADER_{name.upper()}": str(path) for name, path in places.items()}
    node.environment |= own
    try:
        return node.run_agent()
    finally:
        node.environment.clear()


@pytest.mark.parametrize("shared", ["socket", "runtime_dir", "state_dir"])
def test_second_agent_on_same_socket_or_directory_is_refused(cluster: Cluster, shared: str) -> None:
    """It exits with 75, and the first agent keeps its term."""
    leader = cluster.settle()
    term = term_of(leader)
    paths = {"socket": leader.socket, "runtime_dir": leader.directory, "state_dir": leader.state}
    with cluster.added("second") as second, PollingClients(leader) as crowd:
        ended = run_agent_with_paths(second, **{shared: paths[shared]})
    assert ended.code == 75
    assert "another agent" in ended.stderr.splitlines()[-1]
    assert crowd.failures == []
    assert all(crowd.answers)
    assert cluster.settle() is leader
    assert term_of(leader) == term


def test_one_of_two_agents_starting_on_the_same_socket_is_refused(cluster: Cluster) -> None:
    """Neither finds a listener, so the lock decides."""
    socket_file = cluster.directory / "shared.sock"
    with cluster.added("p") as one, cluster.added("q") as other:
        for node in (one, other):
            node.environment |= {"LEADER_SOCKET": str(socket_file)}
        for _ in range(4):
            one.start(wait=False)
            other.start(wait=False)
            refused = until(
                lambda: next((n for n in (one, other) if not n.runs), None), "one agent has exited"
            )
            (running,) = {one, other} - {refused}
            assert refused.wait() == 75
            assert f"uses {socket_file}: stop it" in refused.log().splitlines()[-1]
            until(socket_file.exists, "the other one listens")
            # The socket exists before the agent has finished starting.
            assert running.run("is-leader", "--timeout", "30s").code in {0, 1}
            assert running.stop() == 0
            assert not socket_file.exists()


def test_stale_socket_of_killed_agent_is_replaced(cluster: Cluster) -> None:
    """Until then, `is-leader` reports that no agent listens."""
    node = cluster.others(cluster.settle())[0]
    node.kill()
    assert node.socket.exists()
    asked = node.query("is-leader")
    assert asked.code == 3
    assert "no agent listens" in asked.stderr
    node.start()
    assert node.query("is-leader").code == 1


@pytest.mark.parametrize("what", ["socket", "directory"])
def test_deleted_socket_or_runtime_directory_is_recreated(what: str) -> None:
    """Clients are served again, and a later reload resumes the same term."""
    with unstarted_cluster("a") as cluster:
        node = cluster.nodes["a"]
        runtime = node.directory / "run"
        node.environment["LEADER_RUNTIME_DIR"] = str(runtime)
        node.socket = runtime / "leader.sock"
        node.start()
        until(node.leads, "the node leads")
        term = term_of(node)
        if what == "socket":
            # Replace it atomically, or the agent could recreate the socket in between.
            (runtime / "obstacle").touch()
            (runtime / "obstacle").replace(node.socket)
            node.wait_for_log(
                f"{node.socket} or its directory cannot be recreated: {node.socket} exists and is not"
            )
            node.socket.unlink()
        else:
            with node.paused():  # a running agent renames and recreates files meanwhile
                shutil.rmtree(runtime)
        until(node.answers, "the agent responds again")
        node.wait_for_log("has been recreated")
        node.reload()
        until(node.leads, "the node still leads")
        assert term_of(node) == term


# Several elections, observers.


def test_each_of_several_elections_has_one_leader() -> None:
    """Elections share the agents and servers, but are otherwise independent."""
    names = ["red", "green", "blue"]
    with unstarted_cluster("xy", elections=dict.fromkeys(names, 100)) as cluster:
        x, y = cluster.nodes.values()
        x.start()
        y.start()
        leaders = {name: cluster.wait_for_leader(name) for name in names}
        for name, leader in leaders.items():
            (other,) = {x, y} - {leader}
            assert not other.leads(name)
        gone = leaders["red"]
        led = [name for name in names if leaders[name] is gone]
        gone.stop()
        for name in led:
            assert cluster.wait_for_leader(name, other_than=gone).name in "xy"
        assert cluster.quorum.execute(0, "EXISTS", "leader:test:election:red") == b":1\r\n"


def test_observer_never_leads() -> None:
    """A node with priority 0 knows the leader, but does not take over even when it is alone."""
    with unstarted_cluster("o", elections={"watched": 0}) as cluster:
        observer = cluster.nodes["o"]
        candidate = cluster.add("z", replace(cluster.settings, elections={"watched": 1}))
        observer.start()
        candidate.start()
        assert cluster.wait_for_leader("watched") is candidate
        until(
            lambda: (a := observer.leadership("watched")) and a.holder == "z", "the observer knows who leads"
        )
        candidate.stop()
        until(lambda: (a := observer.leadership("watched")) and not a.holder, "nobody leads")
        assert observer.query("is-leader", "watched").code == 1
        assert observer.reason("watched") == "this node only observes: its priority is 0"


# The log, and the service manager.


def test_json_log_has_one_object_per_line(lone: Cluster) -> None:
    """Each has a time, a level, a message and the event's fields."""
    node = lone.nodes["a"]
    node.start("--log", "json")
    until(node.leads, "the node leads")
    node.stop()
    lines = [json.loads(line) for line in node.log().splitlines()]
    assert all({"time", "level", "message"} <= line.keys() for line in lines)
    (gained,) = [line for line in lines if line["message"] == "this node leads"]
    assert (gained["election"], gained["resumed"]) == ("default", False)
    (lost,) = [line for line in lines if line["message"] == "this node no longer leads"]
    assert (lost["level"], lost["reason"]) == ("warning", "this node's agent is stopping")


class FakeSystemd:
    """A fake systemd: a datagram socket that records notifications."""

    def __init__(self, path: Path) -> None:
        self.received: list[str] = []
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))
        self._socket.settimeout(0)

    def has_received(self, word: str) -> bool:
        """Return whether this notification has arrived, and consume everything up to it."""
        while True:
            try:
                self.received += self._socket.recv(4096).decode().splitlines()
            except BlockingIOError:
                break
        if word not in self.received:
            return False
        del self.received[: self.received.index(word) + 1]
        return True

    def wait_for(self, word: str) -> None:
        """Wait for this notification."""
        until(lambda: self.has_received(word), f"systemd receives {word}; so far it has {self.received}")

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()


@pytest.fixture
def systemd(lone: Cluster) -> Iterator[FakeSystemd]:
    """Receive the notifications of the lone node's agent."""
    path = lone.directory / "notify"
    lone.nodes["a"].environment |= {"NOTIFY_SOCKET": str(path), "WATCHDOG_USEC": "300000"}
    with closing(FakeSystemd(path)) as systemd:
        yield systemd


def test_systemd_is_notified_of_ready_watchdog_reload_and_stop(lone: Cluster, systemd: FakeSystemd) -> None:
    """READY is sent once the socket responds, and WATCHDOG for as long as the agent is alive."""
    node = lone.nodes["a"]
    node.start(wait=False)
    systemd.wait_for("READY=1")
    assert node.status()
    systemd.wait_for("WATCHDOG=1")
    systemd.wait_for("WATCHDOG=1")
    node.signal(signal.SIGHUP)
    systemd.wait_for("RELOADING=1")
    assert systemd.received[0].startswith("MONOTONIC_USEC=")
    systemd.wait_for("READY=1")
    systemd.wait_for("WATCHDOG=1")
    node.signal(signal.SIGTERM)
    systemd.wait_for("STOPPING=1")
    assert node.wait() == 0


def test_slow_shutdown_extends_the_systemd_timeout(lone: Cluster, systemd: FakeSystemd) -> None:
    """Otherwise systemd would kill the agent and the hook that it waits for."""
    node, ends = lone.nodes["a"], lone.directory / "ends"
    os.mkfifo(ends)
    hook = f'[elections.default]\non_lost = ["read line <{ends}"]\nhook_timeout = "1h"'
    node.configure(replace(lone.settings, more=hook))
    node.start()
    until(node.leads, "the node leads")
    node.signal(signal.SIGTERM)
    for _ in range(3):
        systemd.wait_for("EXTEND_TIMEOUT_USEC=30000000")
    ends.write_text("now\n")
    assert node.wait() == 0


def test_systemd_watchdog_is_notified_during_a_redis_outage(lone: Cluster, systemd: FakeSystemd) -> None:
    """A Redis outage is no reason to restart the agent."""
    node = lone.nodes["a"]
    node.start()
    hang(lone.quorum)
    until(lambda: all(node.problems().values()), "no instance answers")
    for _ in range(3):
        systemd.wait_for("WATCHDOG=1")
    assert node.query("status").code == 0
