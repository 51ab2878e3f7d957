"""A safeguard's remedy that needs `ssh`. The other safeguards are tested in virtual time."""

import json
from collections.abc import Iterator
from dataclasses import replace

import pytest

from tests.support.agents import Cluster, Settings, quorum_of, short_directory
from tests.support.fake_ssh import connect_by_fake_ssh
from tests.support.polling import until
from tests.support.schemas import check

pytestmark = [pytest.mark.stage("cron"), pytest.mark.timeout(240)]


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """Run two nodes."""
    with quorum_of(3) as quorum, short_directory() as directory:
        with Cluster(directory, Settings(quorum.urls, "4s"), "ab", quorum) as started:
            yield started


def test_command_that_health_names_repairs_a_rejected_spare(cluster: Cluster) -> None:
    """Its lease was edited, and its agent restarted."""
    leader = cluster.settle()
    (follower,) = cluster.others(leader)
    follower.stop()
    follower.configure(replace(follower.settings, lease="5s"))
    follower.start()
    command = f"leader quorum --ssh USER@{follower}"
    until(lambda: command in leader.run("health").output, "the leader names the remedy")
    connect_by_fake_ssh(leader, follower)
    result = leader.run(*command.split()[1:], "--config", str(leader.config), within_s=120)
    assert "Done" in result.output + result.stderr

    def has_spare() -> bool:
        report = json.loads(leader.run("status", "--safeguards", "--json", "--timeout", "10s").output)
        check(report, "safeguards")
        return ("spare-leader", "on") in {(entry["name"], entry["state"]) for entry in report["safeguards"]}

    until(has_spare, "the spare is back")
