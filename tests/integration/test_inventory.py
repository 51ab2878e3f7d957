"""The inventory with a real scanner process, a terminal and a real cron."""

import json
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.e2e.test_job_displays import terminal_output
from tests.support.agents import CLUSTER, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.cron_cluster import cron_cluster, needs_cron_cluster
from tests.support.inventories import CrontabTree, inventory_document, inventory_of
from tests.support.job_api import request, status_of
from tests.support.polling import until
from tests.support.schemas import check

pytestmark = [pytest.mark.needs("cron"), pytest.mark.timeout(240)]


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


def test_command_that_differs_between_nodes_is_shown_but_is_no_problem(cluster: Cluster) -> None:
    """The difference ends when the second node gets the corrected line too."""
    lines = "@daily root leader once clean -- keep {} days\n@daily root leader once same -- true\n"
    a, _ = start(cluster, "a", lines.format(30))
    b, crontab = start(cluster, "b", lines.format(3))

    def differences() -> list[dict]:
        document = request(a, "/v1/annotations")[1]
        check(document, "annotations")
        return document["command_differences"]

    (difference,) = until(differences, "a has both inventories", 60)
    assert (difference["job"], difference["groups"]) == ("clean", [["a"], ["b"]])
    listing = terminal_output(a, "jobs", "--timeout=20s")
    assert ("clean *" in listing, "same *" in listing) == (True, False)
    assert "differ between (a) and (b)" in terminal_output(a, "jobs", "clean", "--timeout=20s")
    assert "*" not in a.run("jobs", "--timeout=20s").output
    report = json.loads(a.run("doctor", "--json", "--timeout=20s", "--config", str(a.config)).output)
    (note,) = (finding for finding in report["findings"] if finding["code"] == "crontab-command-differs")
    assert (note["severity"], "clean" in note["what"]) == ("info", True)
    assert not any(problem["job"] for problem in request(a, "/v1/problems")[1]["problems"])
    crontab.write_text(f"LEADER_SOCKET={b.socket}\n{lines.format(30)}")
    until(lambda: not differences(), "the commands agree", 60)


def test_removed_job_is_listed_until_it_is_cleared(cluster: Cluster) -> None:
    """Its history stays available."""
    node, crontab = start(cluster, "a", "@yearly root leader once old -- false\n")
    inventory_of(node)
    cluster.wait_for_leader()
    assert node.run("once", "old", "--wait=30s", "--", "false").code == 1
    crontab.unlink()
    until(lambda: status_of(node, "old")["removed"], "the job is removed", 60)
    assert "removed" in terminal_output(node, "jobs", "--timeout=20s")
    assert "no longer listed" in node.run("job", "clear", "old").output
    assert "old" not in node.run("jobs", "--timeout=20s").output.split()
    assert "failed" in node.run("jobs", "old", "--timeout=20s").output


@pytest.mark.slow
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


@pytest.mark.slow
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
