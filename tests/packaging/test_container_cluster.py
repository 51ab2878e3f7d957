"""Podman builds the Dockerfile and runs the compose file, both unchanged.

Not tested: Docker itself, and the official base images.
"""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.packaging.compose import ELECTION_TIMEOUT_S, NODES, POLL_S, SERVERS, ComposeCluster, Leadership
from tests.packaging.image import build_image, import_redis_image, podman_machine
from tests.support.polling import always, until

pytestmark = [
    pytest.mark.stage("debian13"),
    pytest.mark.xdist_group("packages-container"),
    pytest.mark.needs("root", "unshare", "nsenter", "ldd", "redis-server"),
    pytest.mark.timeout(600),
]

LEASE_S = 10
CRITICAL = 2
"""An exit code of `leader health`."""


@pytest.fixture(scope="module")
def cluster(podman_root: Path) -> Iterator[ComposeCluster]:
    """Build the image and start all services, shared by the module's tests."""
    with podman_machine(podman_root) as booted:
        build_image(booted)
        import_redis_image(booted)
        started = ComposeCluster(booted)
        started.compose("up", "--detach", "--no-build")
        yield started


@pytest.fixture
def initial(cluster: ComposeCluster) -> Iterator[Leadership]:
    """Recover from the previous test's faults, and yield the leadership with which this test starts."""
    try:
        yield cluster.restore()
    finally:
        print(cluster.logs())  # noqa: T201 - pytest shows this only after a failure


def test_all_containers_run_and_nodes_become_healthy(cluster: ComposeCluster) -> None:
    """Podman schedules the image's health check by itself. The Redis servers have none."""
    until(lambda: all(map(cluster.is_healthy, NODES)), "all nodes are healthy", 90, poll_s=POLL_S)
    assert all(cluster.state(server)["Running"] for server in SERVERS)


def test_image_has_the_launcher_crontab(cluster: ComposeCluster) -> None:
    """Its owner and mode are those that cron requires, in an image that adds cron."""
    result = cluster.run(NODES[0], "stat --format=%U:%a /etc/cron.d/leader-catch-up")
    assert result.output == "root:644\n"


def test_exactly_one_node_leads(cluster: ComposeCluster, initial: Leadership) -> None:
    """The other nodes answer "no" (1), not "unknown" (3)."""
    codes = {node: cluster.is_leader_code(node) for node in NODES}
    assert codes == {node: 0 if node == initial.node else 1 for node in NODES}


def test_crontab_runs_on_the_leader_with_the_containers_variables(
    cluster: ComposeCluster, initial: Leadership
) -> None:
    """Its output is in the container's log."""
    until(
        lambda: f"hello | hello from {initial.node}" in cluster.logs(), "the job has run", 90, poll_s=POLL_S
    )


def test_once_runs_job_only_on_leader(cluster: ComposeCluster, initial: Leadership) -> None:
    """All nodes call it at the same time, as cron would."""
    with ThreadPoolExecutor(len(NODES)) as pool:
        calls = [pool.submit(cluster.run, node, f"leader once report -- echo {node}") for node in NODES]
    results = [call.result() for call in calls]
    assert [result.code for result in results] == [0, 0, 0], results
    assert "".join(result.output for result in results) == f"{initial.node}\n"


def test_health_check_fails_while_agent_is_frozen(cluster: ComposeCluster, initial: Leadership) -> None:
    """The container still runs, so only the health check can reveal the fault."""
    follower = next(node for node in NODES if node != initial.node)
    scheduler_pid = cluster.machine.do(f"pgrep --parent {cluster.state(follower)['Pid']}")
    agent_pid = cluster.machine.do(f"pgrep --oldest --parent {scheduler_pid}")
    cluster.machine.do(f"kill -STOP {agent_pid}")
    try:
        assert not cluster.passes_health_check(follower)
    finally:
        cluster.machine.do(f"kill -CONT {agent_pid}")
    assert cluster.passes_health_check(follower)


def test_stopping_leader_hands_over(cluster: ComposeCluster, initial: Leadership) -> None:
    """The node pauses and releases its lease, so the successor need not wait."""
    cluster.compose("stop", initial.node)
    assert cluster.state(initial.node)["ExitCode"] == 0
    successor = cluster.wait_for_leader()
    assert successor.node != initial.node
    assert successor.term > initial.term
    # The successor learns of the pause only if it reads the registry before the node has left.
    assert cluster.wait_for_end_cause(successor.node, initial.term) in ("released", "paused")


def test_killing_leader_fails_over_with_higher_term(cluster: ComposeCluster, initial: Leadership) -> None:
    """The lease expires. The killed node then rejoins as a follower."""
    cluster.podman("kill", initial.node)
    successor = cluster.wait_for_leader()
    assert successor.node != initial.node
    assert successor.term > initial.term
    assert cluster.wait_for_end_cause(successor.node, initial.term) == "expired"
    assert cluster.restore() == successor


def test_losing_minority_of_servers_keeps_leader(cluster: ComposeCluster, initial: Leadership) -> None:
    """The leader keeps its term for longer than one lease, so it has renewed with three servers."""
    cluster.podman("kill", *SERVERS[:2])
    always(lambda: cluster.leaders() == [initial.node], "the leader stays", for_s=LEASE_S * 1.2)
    assert cluster.wait_for_leader() == initial
    # The restart policy must not have undone the fault.
    assert [server for server in SERVERS if not cluster.state(server)["Running"]] == list(SERVERS[:2])


def test_losing_majority_of_servers_ends_leadership_until_they_return(
    cluster: ComposeCluster, initial: Leadership
) -> None:
    """The nodes stay healthy, because replacing their containers would not help."""
    cluster.podman("kill", *SERVERS[:3])
    until(lambda: not cluster.leaders(), "no node leads", ELECTION_TIMEOUT_S, poll_s=POLL_S)
    assert cluster.run(initial.node, "leader health --timeout 10s").code == CRITICAL
    assert all(map(cluster.passes_health_check, NODES))
    assert not cluster.leaders()
    assert cluster.restore().term > initial.term
