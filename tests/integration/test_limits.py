"""Under client floods, `is-leader` stays correct and fast, and the leader keeps its term."""

import json
import resource
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from leader.base.clock import now_ns
from tests.benchmarks.meter import cpu_ns, memory
from tests.support.agents import Node, Settings, term_of
from tests.support.lone import standalone_node
from tests.support.polling import NS_PER_S, until
from tests.support.ports import fetch, free_port
from tests.support.processes import running
from tests.support.redis_servers import RedisServers

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("limits")]

MANY = 10_000
RESERVED_FILES = 500
"""The descriptors that the test and the agent may need besides the connections."""
MAX_MB = 100
NOBODY = 65_534
OK = 200

FLOOD_SCRIPT = """
import json, os, select, socket, sys
how, where, count, user = json.loads(sys.argv[1])
family = socket.AF_INET if isinstance(where, list) else socket.AF_UNIX
socket.socket(family).close()
if os.geteuid() == 0 and user:
    os.setgroups([]); os.setgid(user); os.setuid(user)
clients = []
for _ in range(count):
    client = socket.socket(family)
    client.connect(tuple(where) if isinstance(where, list) else where)
    clients.append(client)
for client in clients:
    client.setblocking(False)
print("all are there", flush=True)
asked = (how + " HTTP/1.1\\r\\nHost: leader\\r\\n\\r\\n").encode() * 64
while how == "idle":
    select.select([], [], [])
while True:
    for client in clients:
        try:
            client.send(asked)
            client.recv(1_000_000)
        except OSError:
            pass
"""


PORT = free_port()


@pytest.fixture(scope="module")
def leader(quorum: RedisServers) -> Iterator[Node]:
    """Run a leader that every user may query, also over TCP."""
    with single_leader(quorum, "10s", f'[api]\nlisten = "127.0.0.1:{PORT}"') as node:
        yield node


@contextmanager
def single_leader(quorum: RedisServers, lease: str = "6s", more: str = "") -> Iterator[Node]:
    """Run the leader of a one-node cluster that every user may query."""
    with standalone_node(Settings(quorum.urls, lease=lease, more=more)) as node:
        node.environment["LEADER_CLUSTER"] = f"limits-{lease}"
        for directory in (node.directory.parent, node.directory):
            directory.chmod(0o755)
        node.start()
        until(node.leads, f"{node} leads")
        yield node


@contextmanager
def client_flood(how: str, where: Path | tuple[str, int], count: int, user: int = NOBODY) -> Iterator[None]:
    """Open `count` connections as another user. They stay "idle", or keep sending the request `how`."""
    place = str(where) if isinstance(where, Path) else where
    command = [sys.executable, "-c", FLOOD_SCRIPT, json.dumps([how, place, count, user])]
    with running(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == "all are there\n"
        yield


@contextmanager
def raised_file_limit(count: int) -> Iterator[int]:
    """Raise this process's open file limit, and yield how many of `count` connections it allows."""
    before, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    try:
        yield min(count, most - RESERVED_FILES)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (before, most))


def set_file_limits(node: Node, soft: int, hard: int) -> None:
    """Set the open file limits of the node's future processes."""
    node.command_prefix = ("/bin/sh", "-c", f'ulimit -Sn {soft}; ulimit -Hn {hard}; exec "$@"', "sh")


def assert_responsive(node: Node, term: int, for_s: float) -> None:
    """Check for `for_s` seconds that `is-leader` succeeds within one second of the agent's CPU time.

    Its real timeout is one second of wall time, which can pass on a busy machine before the agent runs.
    """
    end = now_ns() + int(for_s * NS_PER_S)
    while now_ns() < end:
        worked_ns = cpu_ns(node.pid)
        ended = node.run("is-leader", "--timeout", "20s")
        assert (ended.code, ended.stderr) == (0, ""), f"{ended}; the agent's log:\n{node.log()}"
        assert cpu_ns(node.pid) - worked_ns < NS_PER_S
    assert term_of(node) == term
    assert memory(node.pid).rss < MAX_MB
    assert "Traceback" not in node.log()


@pytest.mark.stage("load")
def test_is_leader_works_with_ten_thousand_idle_socket_connections(
    leader: Node, figures: Callable[[str], None]
) -> None:
    """They belong to one unprivileged user."""
    term = term_of(leader)
    with raised_file_limit(MANY) as many, client_flood("idle", leader.socket, many):
        assert_responsive(leader, term, 2)
        figures(f"{many} idle connections: {memory(leader.pid).rss:.0f} MB")
    assert_responsive(leader, term, 0.1)


@pytest.mark.stage("load")
def test_probes_and_is_leader_work_with_ten_thousand_idle_tcp_connections(
    leader: Node,
) -> None:
    """The TCP port has a lower limit, and a probe evicts the connection that has been idle longest."""
    term = term_of(leader)
    with raised_file_limit(MANY) as many, client_flood("idle", ("127.0.0.1", PORT), many):
        assert_responsive(leader, term, 1)
        assert until(lambda: fetch(PORT, "/leader"), "a probe is answered").status == OK


@pytest.mark.parametrize("how", ["GET /v1/status", "GET /leader", "GET /v1/jobs", "POST /v1/pause", "FOO"])
@pytest.mark.stage("load")
def test_request_flood_by_unprivileged_user_does_not_delay_others(leader: Node, how: str) -> None:
    """Hundreds of connections pipeline requests, and read the responses at their own pace."""
    term, before = term_of(leader), len(leader.log().splitlines())
    with client_flood(how, leader.socket, 300):
        assert_responsive(leader, term, 1.5)
    assert len(leader.log().splitlines()) < before + 60


@pytest.mark.parametrize("how", ["GET /v1/events", "FOO"])
@pytest.mark.stage("load")
def test_is_leader_is_accepted_in_time_behind_a_backlog_of_flooding_connections(
    quorum: RedisServers, how: str
) -> None:
    """After a request for a stream or a malformed one, the agent has to discard the rest of their input."""
    with single_leader(quorum) as node:
        term = term_of(node)
        with client_flood(how, node.socket, 600):
            assert_responsive(node, term, 1.5)


def test_agent_raises_its_open_file_limit_but_hooks_keep_the_original(quorum: RedisServers) -> None:
    """The soft limit is raised to the hard limit, also after a reload."""
    with standalone_node(Settings(quorum.urls, lease="1s")) as node:
        node.environment["LEADER_CLUSTER"] = "hooks"
        told = node.directory / "told"
        hook = f'[elections.default]\non_gained = ["ulimit -Sn > {told}; ulimit -Hn >> {told}"]'
        node.configure(replace(node.settings, more=hook))
        set_file_limits(node, 300, 4000)
        node.start()
        assert resource.prlimit(node.pid, resource.RLIMIT_NOFILE) == (4000, 4000)
        until(
            lambda: told.exists() and told.read_text().split() == ["300", "4000"],
            "the hook has written its limits",
        )
        node.signal(signal.SIGHUP)
        until(lambda: "agent re-executes" in node.log(), "the agent reloads")
        until(node.leads, "the node leads again")
        assert resource.prlimit(node.pid, resource.RLIMIT_NOFILE) == (4000, 4000)


def test_low_open_file_limit_reserves_descriptors_for_redis(quorum: RedisServers) -> None:
    """With a limit of 256 and a thousand clients, the agent can still reconnect to a server."""
    with single_leader(quorum) as node:
        node.stop()
        set_file_limits(node, 256, 256)
        node.start()
        node.command_prefix = ()
        until(node.leads, f"{node} leads")
        term = term_of(node)
        with client_flood("idle", node.socket, 1000):
            assert_responsive(node, term, 1)
            quorum.restart(2, keep_data=True)
            until(lambda: not any(node.problems().values()), "the agent has connected to it again")
            assert_responsive(node, term, 1)


def test_descriptor_exhaustion_causes_no_busy_loop(quorum: RedisServers) -> None:
    """New clients wait, and idle connections are closed to make room."""
    with single_leader(quorum) as node, ExitStack() as stack:
        for _ in range(50):
            client = stack.enter_context(socket.socket(socket.AF_UNIX))
            client.connect(str(node.socket))
        until(lambda: psutil.Process(node.pid).num_fds() >= 50, "all connections are accepted")
        limit, own = resource.RLIMIT_NOFILE, resource.prlimit(node.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(node.pid, limit, (psutil.Process(node.pid).num_fds(), own[1]))
        used_ns = cpu_ns(node.pid)
        term = term_of(node)
        for _ in range(20):
            client = stack.enter_context(socket.socket(socket.AF_UNIX))
            client.connect(str(node.socket))
        assert_responsive(node, term, 2)
        assert cpu_ns(node.pid) - used_ns < NS_PER_S
        resource.prlimit(node.pid, limit, own)
