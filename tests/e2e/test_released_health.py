"""A cluster that is healthy on the latest release stays so during a rolling upgrade, and sends no alert."""

import json
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from leader import __version__
from tests.e2e.released import install_release
from tests.integration.long_leases import seed_released_lease
from tests.support.agents import Cluster, Node
from tests.support.cron_cluster import cron_cluster, needs_cron_cluster
from tests.support.inventories import inventory_of
from tests.support.job_api import problem_kinds, request
from tests.support.polling import always, until
from tests.support.receivers import WITHOUT_LONG_ALERT_DELAYS

pytestmark = [
    pytest.mark.stage("cron"),
    pytest.mark.needs("git"),
    needs_cron_cluster,
    pytest.mark.timeout(600),
]
LINE = "0 0 29 2 * root leader once rare -- true\n"
ALERT_DELAY_S = 100
"""Longer than an upgraded agent takes to send any alert, since its long delays are removed."""


@dataclass(frozen=True)
class Deployment:
    """A way to use leader, and the safeguards that are off in it."""

    nodes: str
    crontab: str
    off: set[str]
    settings: str = ""
    has_other_work: bool = False
    """Whether the nodes also call a job from outside the crontabs, and run a service under `leader run`."""
    has_paused_spare: bool = False


DEPLOYMENTS = {
    "hooks": Deployment("ab", LINE, {"cron-failover"}, '[elections.default]\non_gained = ["true"]\n'),
    "timer-and-run": Deployment("ab", LINE, {"cron-failover"}, has_other_work=True),
    "no-crontab-paused-spare": Deployment("ab", "", {"spare-leader"}, has_paused_spare=True),
    "one-node-unresolved-line": Deployment(
        "a",
        LINE + "0 0 29 2 * root leader once $JOB -- true\n",
        {"missed-run-detection", "cron-failover", "spare-leader"},
    ),
}


def safeguards_off(node: Node) -> set[str]:
    """Return the names of the safeguards that a node shows as off."""
    safeguards = request(node, "/v1/safeguards")[1]["safeguards"]
    return {safeguard["name"] for safeguard in safeguards if safeguard["state"] == "off"}


def assert_healthy(cluster: Cluster, paused: Node | None, for_s: float) -> None:
    """Check the health of all nodes with their own version. A paused node warns about its own pause."""
    expected = {node: ["paused"] if node is paused else [] for node in cluster.nodes.values()}

    def is_healthy() -> bool:
        return {node: problem_kinds(node) for node in expected} == expected

    until(is_healthy, "the nodes are healthy")
    always(is_healthy, "the nodes stay healthy", for_s)
    for node, kinds in expected.items():
        health = node.run("health")
        assert health.code == len(kinds), health


@pytest.mark.parametrize("name", DEPLOYMENTS)
def test_healthy_cluster_stays_healthy_during_and_after_upgrade(name: str, tmp_path: Path) -> None:
    """The follower is upgraded first. The safeguards that are off are only displayed."""
    deployment, release, alerts = DEPLOYMENTS[name], install_release(tmp_path), tmp_path / "alerts"
    command = f'echo "$LEADER_TEXT" | tee -a {alerts}'
    settings = f"[jobs]\non_trouble = {json.dumps([command])}\n{deployment.settings}"
    with (
        ExitStack() as services,  # they end when their machines are powered off
        cron_cluster(deployment.crontab, deployment.nodes, lease="10s", more=settings) as cluster,
    ):

        def start_service(node: Node) -> None:
            services.callback(node.begin("run", "--", "sleep", "600").wait, 30)

        seed_released_lease(cluster.quorum)
        for node in cluster.nodes.values():
            node.program = release.command
        leader = cluster.start()
        followers = [node for node in cluster.nodes.values() if node is not leader]
        for node in cluster.nodes.values():
            assert node.status()["version"] != __version__
            inventory_of(node)
            if deployment.has_other_work:
                start_service(node)
        if deployment.has_other_work:
            assert leader.run("once", "timer", "--", "true").code == 0
        paused = followers[0] if deployment.has_paused_spare else None
        if paused:
            assert paused.run("pause", "--for", "1h").code == 0
        assert_healthy(cluster, paused, 0)

        for node in (*followers, leader):
            node.kill()  # the next agent resumes the leadership, as after a reload
            node.program = sys.executable, "-c", WITHOUT_LONG_ALERT_DELAYS
            node.start()
            assert node.status()["version"] == __version__
            assert_healthy(cluster, paused, ALERT_DELAY_S)
        if deployment.has_other_work:
            start_service(leader)  # the first one may have ended with its agent
        for node in cluster.nodes.values():
            until(
                lambda node=node: safeguards_off(node) == deployment.off, f"{node} shows {deployment.off}", 60
            )
        assert not alerts.exists(), alerts.read_text()
