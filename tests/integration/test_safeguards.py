"""A safeguard's remedy that needs `ssh`. The other safeguards are tested in virtual time."""

import json
import sys
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.polling import until
from tests.support.schemas import check

pytestmark = [pytest.mark.slow, pytest.mark.timeout(240)]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Run two nodes."""
    with quorum_of(3) as quorum, short_directory() as directory:
        with Cluster(directory, Settings(quorum.urls, "4s"), "ab", quorum) as started:
            yield started


def provide_ssh(cluster: Cluster, source: Node, target: Node) -> None:
    """Give `source` an `ssh` that runs the remote side of `leader quorum` for `target` on this machine."""
    variables = " ".join(f"{k}={v}" for k, v in target.base_environment().items() if k.startswith("LEADER_"))
    program = cluster.directory / "bin/ssh"
    program.parent.mkdir()
    serve = f"{sys.executable} -m leader quorum --serve --config {target.config}"
    program.write_text(f"#!/bin/sh\nexec env {variables} {serve}\n")
    program.chmod(0o755)
    source.environment["PATH"] = f"{program.parent}:/usr/bin:/bin"


def test_command_that_health_names_repairs_a_rejected_spare(cluster: Cluster) -> None:
    """Its lease was edited, and its agent restarted."""
    leader = cluster.settle()
    (follower,) = cluster.others(leader)
    follower.stop()
    follower.configure(replace(follower.settings, lease="5s"))
    follower.start()
    command = f"leader quorum --ssh USER@{follower}"
    until(lambda: command in leader.run("health").output, "the leader names the remedy")
    provide_ssh(cluster, leader, follower)
    result = leader.run(*command.split()[1:], "--config", str(leader.config), within_s=120)
    assert "Done" in result.output + result.stderr

    def has_spare() -> bool:
        report = json.loads(leader.run("status", "--safeguards", "--json", "--timeout", "10s").output)
        check(report, "safeguards")
        return ("spare-leader", "on") in {(entry["name"], entry["state"]) for entry in report["safeguards"]}

    until(has_spare, "the spare is back")
