"""Each probe gives the answer in the manual's table, as a command and as a route."""

import re

import pytest

from tests.integration.long_leases import long_lease_cluster
from tests.support.pages import GUIDE, blocks
from tests.support.polling import until
from tests.support.processes import run

pytestmark = [pytest.mark.stage("timing"), pytest.mark.needs("curl")]
PROBES = {
    "is-leader": "/leader",
    "health --live": "/livez",
    "health --ready": "/readyz",
    "health": "/health",
}
ROWS = re.findall(r"(?m)^\| ([^|]+) \|((?: \d \|){4})$", (GUIDE / "probes.md").read_text())
EXIT_CODES = {situation: [int(code) for code in re.findall(r"\d", codes)] for situation, codes in ROWS}
(CURL,) = blocks("sh", "With curl")
UNKNOWN = 3


@pytest.fixture
def cluster():
    """Run the leader a and the follower b."""
    with long_lease_cluster(lease_s=6) as running:
        yield running


def assert_documented_answers(node, situation):
    """Wait until the node has noticed the situation, and then check every command and route."""
    expected = EXIT_CODES[situation]
    until(lambda: [node.run(name).code for name in ("is-leader", "health")] == expected[::3], situation)
    results = [node.run(*command.split()) for command in PROBES]
    assert [result.code for result in results] == expected, results
    for state, result in zip(("live", "ready"), results[1:3], strict=True):
        assert re.fullmatch(
            f"not {state}: .+\n" if result.code else f"{state}\n", result.output + result.stderr
        )
    for route, code in zip((*PROBES.values(), "/metrics"), (*expected, expected[-1]), strict=True):
        curl = CURL.replace("/run/leader/leader.sock", str(node.socket)).replace("/readyz", route)
        passes = code != UNKNOWN if route == "/metrics" else code == 0
        assert (run(["sh", "-c", curl], node.base_environment()).code == 0) == passes, route


def test_leader_and_follower_differ_only_in_is_leader(cluster):
    """Both are healthy."""
    assert_documented_answers(cluster.nodes["a"], "the leader")
    assert_documented_answers(cluster.nodes["b"], "a follower")


def test_paused_node_is_live_and_ready(cluster):
    """It was the leader."""
    assert cluster.nodes["a"].run("pause").code == 0
    assert_documented_answers(
        cluster.nodes["a"], "a paused or [moved](troubleshooting.md#a-node-is-rejected-or-stands-aside) node"
    )


def test_failing_job_only_makes_plain_health_warn(cluster):
    """It ran on the other node."""
    assert cluster.nodes["a"].run("once", "report", "--", "false").code == 1
    assert_documented_answers(cluster.nodes["b"], "a follower, while a job is failing")


def test_node_without_a_majority_is_live_but_not_ready(cluster):
    """The probe says why, and `status` exits 0 all the same."""
    node = cluster.nodes["a"]
    cluster.quorum.kill(0)
    cluster.quorum.kill(1)
    assert_documented_answers(node, "no majority, after a lease")
    assert "1 of 3 Redis servers" in node.run("health", "--ready").output
    assert node.query("status").code == 0


def test_hung_agent_fails_every_probe(cluster):
    """Its socket still accepts connections."""
    with cluster.nodes["a"].paused():
        assert_documented_answers(cluster.nodes["a"], "a hung agent, after a lease")


def test_stopped_agent_fails_every_probe(cluster):
    """It was the leader."""
    assert cluster.nodes["a"].stop() == 0
    assert_documented_answers(cluster.nodes["a"], "a stopped agent")
