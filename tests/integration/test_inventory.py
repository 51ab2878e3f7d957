"""The inventory with a real scanner process and a real cron."""

from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.support.agents import CLUSTER, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.cron_cluster import cron_cluster, needs_cron_cluster
from tests.support.inventories import CrontabTree, inventory_document, inventory_of
from tests.support.polling import until

pytestmark = [pytest.mark.stage("cron"), pytest.mark.needs("cron"), pytest.mark.timeout(240)]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Provide a cluster without nodes, on one Redis server."""
    with (
        quorum_of(1) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls), "", quorum) as started,
    ):
        yield started


def start(cluster: Cluster, name: str, lines: str) -> tuple[Node, Path]:
    """Start a node with its own crontab; return it and the crontab."""
    node = cluster.add(name)
    tree = CrontabTree(node.directory / "root")
    crontab = tree.write(f"LEADER_SOCKET={node.socket}\n{lines}")
    node.environment["LEADER_CRON_ROOT"] = str(tree.root)
    node.start()
    return node, crontab


def test_hung_or_killed_scanner_does_not_affect_leadership(cluster: Cluster) -> None:
    """The inventory is stale, then incomplete; a stop kills a scanner that still runs."""
    node, crontab = start(cluster, "a", "@daily root leader is-leader && true\n" * 500)

    def hang_next_scan() -> psutil.Process:
        until(lambda: not psutil.Process(node.pid).children(), "no scanner runs")
        crontab.touch()
        (scanner,) = until(psutil.Process(node.pid).children, "a scan starts")
        until(lambda: "leader.cli.scan" in scanner.cmdline(), "the scanner is executed")
        scanner.suspend()
        return scanner

    inventory_of(node)
    scanner = hang_next_scan()
    assert inventory_document(node)["nodes"][0]["stale"]
    cluster.wait_for_leader()
    scanner.kill()
    assert [error["code"] for error in inventory_of(node)["scan_errors"]] == ["scan-failed"]
    assert len(inventory_of(node)["lines"]) == 500
    scanner = hang_next_scan()
    assert node.stop() == 0
    assert not scanner.is_running()


@needs_cron_cluster
def test_inventory_agrees_with_real_cron() -> None:
    """Job names match, and neither cron's children nor another user's `cron` pass for the daemon."""
    commands = ["sleep 200", r"echo \%F", "cat %input", r"echo a\\b \n", r"cat \\%input", "echo é\t # note  "]
    crontab = 'MAILTO=""\nSHELL=/usr/bin/leader-once\n' + "".join(f"* * * * * root {c}\n" for c in commands)
    with cron_cluster(crontab, "a") as cluster:
        node = cluster.start(minute_in_s=15)
        inventory = inventory_of(node)
        assert (inventory["complete"], inventory["cron_running"]) == (True, True)
        until(lambda: len(node.client(5).jobs()) == len(commands), "cron starts every line", 100)
        assert {job["job"] for job in node.client(5).jobs()} == {line["job"] for line in inventory["lines"]}
        impostor = cluster.directory / "cron"
        node.shell(f"cp /bin/sleep {impostor}; setpriv --reuid=nobody {impostor} 200 >/dev/null 2>&1 &")
        node.stop_cron()
        until(lambda: inventory_of(node)["cron_running"] is False, "the agent sees that cron is gone")
        node.start_cron()
        until(lambda: inventory_of(node)["cron_running"], "the agent sees the new daemon")
        node.clock.set_ahead(node.clock.ahead_s + 600)
        registration = ("HGET", f"leader:{CLUSTER}:about", node.name)
        until(
            lambda: b'"clock_stepped_ms":null' not in cluster.quorum.execute(0, *registration),
            "the clock step is registered",
        )
