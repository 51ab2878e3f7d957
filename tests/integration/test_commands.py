"""`leader wait`, `leader quorum` and `leader --version` against a running cluster."""

from dataclasses import replace

import pytest

from leader import __version__
from tests.integration.long_leases import LONG_LEASE_S
from tests.support.agents import Cluster
from tests.support.lone import only_error_line
from tests.support.ports import free_port

pytestmark = pytest.mark.xdist_group("commands")
REACHED, TIMED_OUT, REFUSED, NO_ANSWER = 0, 1, 1, 3


def test_version_prints_the_package_version(pair: Cluster) -> None:
    """One line, for bug reports."""
    asked = pair.settle().run("--version")
    assert (asked.code, asked.output) == (0, f"leader {__version__}\n")


def test_wait_reports_its_result_by_exit_code_only(pair: Cluster) -> None:
    """The cases are: this node leads, the wait times out, and any node leads."""
    leader = pair.settle()
    (follower,) = pair.others(leader)
    for node, options, code in (
        (leader, (), REACHED),
        (follower, ("--timeout", "5s"), TIMED_OUT),  # the agent must respond once within this time
        (follower, ("--any",), REACHED),
    ):
        asked = node.run("wait", *options)
        assert (asked.code, asked.output, asked.stderr) == (code, "", "")


def test_wait_exits_3_if_no_agent_appears_before_the_timeout(pair: Cluster) -> None:
    """It keeps retrying, since the agent may be restarting. A missing agent is not "does not lead"."""
    (follower,) = pair.others(pair.settle())
    follower.stop()
    try:
        asked = follower.run("wait", "--any", "--timeout", "300ms")
        assert asked.code == NO_ANSWER
        assert "no agent has a socket at" in only_error_line(asked)
    finally:
        follower.start()


@pytest.mark.stage("timing")
def test_quorum_lists_server_generations_and_registered_nodes(pair: Cluster) -> None:
    """It queries the servers directly, so it also works without an agent."""
    leader = pair.settle()
    asked = leader.run("quorum", "--config", str(leader.config))
    first, *lines, last = asked.output.splitlines()
    assert (asked.code, first, last) == (
        0,
        "settings version 1 (the key quorum.generation): no change is under way",
        "a change to settings version 2 may begin",
    )
    for url, line in zip(pair.quorum.urls, lines, strict=False):
        address = url.removeprefix("redis://")
        assert line.startswith(
            f"Redis server {address}: stores settings version 1 (lease {LONG_LEASE_S}s), written by "
        )
    assert [line.split(",")[0] for line in lines[3:]] == [
        "node a: uses settings version 1",
        "node b: uses settings version 1",
    ]


def test_quorum_reports_an_unreachable_server_in_one_line(pair: Cluster) -> None:
    """The line has a remedy, and the next generation may not begin."""
    leader = pair.settle()
    config, address = pair.directory / "unreachable.toml", f"127.0.0.1:{free_port()}"
    config.write_text(replace(pair.settings, urls=[f"redis://{address}/0"]).text("x"))
    asked = leader.run("quorum", "--config", str(config))
    assert asked.code == 1
    problem, verdict = asked.output.splitlines()[1:]
    assert f"{address}/0 refuses connections" in problem
    assert "start its server" in problem
    assert verdict.startswith("a change to settings version 2 may not begin yet: 0 of 1 Redis server stores")


@pytest.mark.stage("timing")
def test_purge_is_refused_while_agents_run(pair: Cluster) -> None:
    """It would delete a leader's lease. The error names the running agents."""
    leader = pair.settle()
    asked = leader.run("quorum", "--purge", "--config", str(leader.config))
    assert asked.code == REFUSED
    assert "agents of cluster test run (a, b): stop them, or use --force" in only_error_line(asked)
    assert leader.leads()


@pytest.mark.stage("timing")
def test_lease_can_be_changed_by_stop_purge_and_restart(long_lease: Cluster) -> None:
    """This is the manual's procedure for clusters that can be without a leader for a while."""
    leader = long_lease.wait_for_leader()
    for node in long_lease.nodes.values():
        node.stop()
    purged = leader.run("quorum", "--purge", "--config", str(leader.config))
    assert (purged.code, purged.stderr) == (0, "")
    assert long_lease.quorum.execute(0, "DBSIZE") == b":0\r\n"
    for node in long_lease.nodes.values():
        node.configure(replace(long_lease.settings, lease="5s"))
        node.start()
    assert long_lease.wait_for_leader().status()["lease_ms"] == 5000
