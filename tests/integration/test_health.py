"""`leader health` as a monitoring system runs it: one line on standard output and an exit code."""

from collections.abc import Iterator

import pytest

from leader.base.clock import now_ns
from leader.base.durations import SECOND_NS
from tests.integration.long_leases import long_lease_cluster
from tests.support.agents import Cluster, Node, ProcessResult, Settings
from tests.support.lone import standalone_node
from tests.support.polling import until
from tests.support.ports import free_port

pytestmark = [pytest.mark.stage("everyday"), pytest.mark.xdist_group("health")]
OK, WARNING, CRITICAL, UNKNOWN = range(4)
LOST = 75


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run three agents that the tests share. Each test first lets them settle."""
    with long_lease_cluster("abc") as cluster:
        yield cluster


def only_line(ended: ProcessResult) -> str:
    """Return the only line of stdout, and check that stderr is empty."""
    assert ended.stderr == ""
    lines = ended.output.splitlines()
    assert len(lines) == 1, ended.output
    return lines[0]


def wait_for_health(node: Node, code: int, start: str) -> str:
    """Return the first result line with this exit code and start. A request timeout changes both briefly."""

    def matching_line() -> str:
        ended = node.query("health")
        line = only_line(ended)
        if ended.code != code or not line.startswith(start):
            raise ValueError(f"exit code {ended.code}: {line}")  # `until` reports the last one
        return line

    return until(matching_line, f"the result starts with {start!r}")


def test_health_is_ok_on_leader_and_follower(cluster: Cluster) -> None:
    """Both name the leader and the quorum's state, with performance data."""
    leader = cluster.settle()
    for node, who in ((leader, "this node"), (cluster.others(leader)[0], leader.name)):
        start = f"LEADER OK - default: {who} leads; 3 of 3 Redis servers respond; 1 to spare | "
        assert " leaderless=0;;0;0;1 " in wait_for_health(node, OK, start)
        until(lambda node=node: node.query("health", "default").code == OK, "the named election is OK")


def test_health_is_critical_without_a_majority() -> None:
    """A node that reaches no server does not claim that nobody leads."""
    nowhere = [f"redis://127.0.0.1:{free_port()}" for _ in range(3)]
    with standalone_node(Settings(nowhere)) as node:
        node.start()
        until(lambda: all(node.problems().values()), "the outage is reported")
        ended = node.query("health")
    assert ended.code == CRITICAL
    assert only_line(ended).startswith("LEADER CRITICAL - no majority, so no job can start here; ")
    assert "nobody leads" not in ended.output


def test_missed_run_is_a_warning_even_after_a_later_success(long_lease: Cluster) -> None:
    """The leader is frozen, so no node claims the run. The warning lasts for an hour."""
    leader = long_lease.settle()
    standby = long_lease.others(leader)[0]
    standby.client().pause("")  # otherwise it could take over before a slow command has started
    with leader.paused():
        assert standby.run("once", "report", "--wait", "0s", "--gap", "2s", "--", "true").code == LOST
    gap_end = now_ns() + 2 * SECOND_NS
    standby.client().resume()
    leader = long_lease.settle()
    wait_for_health(standby, WARNING, "LEADER WARNING - job report was missed ")
    until(lambda: now_ns() > gap_end, "a new call is no longer a late start of the missed run")
    assert leader.run("once", "report", "--gap", "0s", "--", "true").code == OK
    wait_for_health(standby, WARNING, "LEADER WARNING - job report had 1 missed run in the last 10 minutes")


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("nope",), "there is no election 'nope'; there is: default"),
        (("--timeout", "soon"), "--timeout: "),
        (("--nope",), "there is no option '--nope'"),
        (("a", "b"), "takes one election, not 'b'"),
    ],
)
def test_usage_error_is_unknown(cluster: Cluster, arguments: tuple[str, ...], said: str) -> None:
    """Exit code 2 would mean CRITICAL, so it is 3. The error goes to stdout, which monitoring reads."""
    ended = cluster.settle().query("health", *arguments)
    assert ended.code == UNKNOWN
    assert only_line(ended).startswith("LEADER UNKNOWN - ")
    assert said.lower() in ended.output.lower()


def test_stopped_or_frozen_agent_is_unknown(cluster: Cluster) -> None:
    """`--timeout` limits the wait for a frozen agent."""
    follower = cluster.others(cluster.settle())[0]
    with follower.paused():
        assert follower.run("health", "--timeout", "300ms").code == UNKNOWN
    follower.stop()
    ended = follower.query("health")
    assert ended.code == UNKNOWN
    assert only_line(ended).startswith("LEADER UNKNOWN - no agent has a socket at")
    follower.environment["LEADER_SOCKET"] = "/" + "x" * 200
    assert follower.query("health").code == UNKNOWN
    follower.environment.clear()


def test_one_server_down_is_a_warning(long_lease: Cluster) -> None:
    """The majority remains."""
    leader = long_lease.settle()
    long_lease.quorum.kill(0)
    until(lambda: next(iter(leader.problems().values())), "the server is reported")
    wait_for_health(leader, WARNING, "LEADER WARNING - Redis server ")
