"""Safeguards and `leader quorum`, which needs real processes. The rest is tested in virtual time."""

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
    """Run two nodes whose alert program is missing."""
    with quorum_of(3) as quorum, short_directory() as directory:
        settings = Settings(quorum.urls, "4s", more='[jobs]\non_trouble = ["no-such-notifier"]\n')
        with Cluster(directory, settings, "ab", quorum) as started:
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


def run(node: Node, *arguments: str) -> str:
    """Run a command with the node's configuration file, and return all its output."""
    result = node.run(*arguments, "--config", str(node.config), within_s=120)
    return result.output + result.stderr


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
    assert "Done" in run(leader, *command.split()[1:])

    def has_spare() -> bool:
        report = json.loads(leader.run("status", "--safeguards", "--json", "--timeout", "10s").output)
        check(report, "safeguards")
        return ("spare-leader", "on") in {(entry["name"], entry["state"]) for entry in report["safeguards"]}

    until(has_spare, "the spare is back")


def test_quorum_command_warns_about_safeguards_before_it_changes_a_file(cluster: Cluster) -> None:
    """The new lease is long, and an alert program is missing. The change reaches only one node."""
    (follower,) = cluster.others(cluster.settle())
    output = run(follower, "quorum", "--lease", "60s")
    assert output.startswith("Warning: with this change, crash survival is off")
    assert output.index(f"lacks the program no-such-notifier on {follower}") < output.index("Step 1 of 2")
    assert "not finished yet" in output
    assert "Done" in run(follower, "quorum", "--abort")
