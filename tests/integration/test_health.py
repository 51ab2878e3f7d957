"""`leader health` as a monitoring system runs it: one line on standard output and an exit code."""

from collections.abc import Iterator

import pytest

from leader.base.clock import SECOND_NS, now_ns
from tests.support.agents import Cluster, ProcessResult, Settings, quorum_of, short_directory
from tests.support.lone import standalone_node
from tests.support.polling import until
from tests.support.ports import free_port

pytestmark = pytest.mark.xdist_group("health")
OK, WARNING, CRITICAL, UNKNOWN = range(4)
LOST = 75


def only_line(ended: ProcessResult) -> str:
    """The one line that it said, all on standard output."""
    assert ended.complaint == ""
    lines = ended.output.splitlines()
    assert len(lines) == 1, ended.output
    return lines[0]


def test_a_leader_and_a_standby_are_well(cluster: Cluster) -> None:
    """Both say who leads, and how the quorum is, with performance data."""
    leader = cluster.settle()
    for node, who in ((leader, "this node"), (cluster.others(leader)[0], leader.name)):
        until(lambda node=node: not any(node.problems().values()), "all servers respond")
        ended = node.run("health")
        line = only_line(ended)
        assert ended.code == OK, line
        assert line.startswith(
            f"LEADER OK - default: {who} leads; 3 of 3 Redis servers respond; 1 more may fail | "
        )
        assert " leaderless=0;;0;0;1 " in line
        assert node.run("health", "default").code == OK


def test_no_majority_is_critical() -> None:
    """A node that reaches no instance cannot tell who leads, and does not say that nobody does."""
    nowhere = [f"redis://127.0.0.1:{free_port()}" for _ in range(3)]
    with standalone_node(Settings(nowhere)) as node:
        node.start()
        until(lambda: all(node.problems().values()), "it is noticed")
        ended = node.run("health")
    assert ended.code == CRITICAL
    assert only_line(ended).startswith("LEADER CRITICAL - no majority: 0 of 3 Redis servers respond")
    assert "; who leads default is unknown: this node sees no majority; " in ended.output


@pytest.fixture
def own_cluster() -> Iterator[Cluster]:
    """Provide a cluster that is not shared, for a test whose warnings last an hour."""
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls), "ab", quorum) as cluster,
    ):
        yield cluster


def test_a_missed_tick_is_a_warning(own_cluster: Cluster) -> None:
    """Nobody claimed it, since the leader stood still: it is told until a run ends well, and for an hour."""
    leader = own_cluster.settle()
    standby = own_cluster.others(leader)[0]
    with leader.paused():
        assert standby.run("once", "report", "--wait", "0s", "--gap", "2s", "--", "true").code == LOST
    gap_end = now_ns() + 2 * SECOND_NS
    leader = own_cluster.settle()

    def tells(words: str) -> bool:
        return only_line(standby.run("health")).startswith(f"LEADER WARNING - {words}")

    until(lambda: tells("job report was missed "), "it is told")
    until(lambda: now_ns() > gap_end, "a new call is no longer a late start of the missed run")
    assert leader.run("once", "report", "--gap", "0s", "--", "true").code == OK
    until(lambda: tells("job report had 1 missed run in the last hour"), "it is still told")


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("nope",), "there is no election 'nope'; there is: default"),
        (("--timeout", "soon"), "--timeout: "),
        (("--nope",), "there is no option '--nope'"),
        (("a", "b"), "takes one election, not 'b'"),
    ],
)
def test_what_is_asked_wrongly_is_unknown(cluster: Cluster, arguments: tuple[str, ...], said: str) -> None:
    """Not 2, which would tell of a failed cluster: usage errors are 3, told where monitoring reads."""
    ended = cluster.nodes["a"].run("health", *arguments)
    assert ended.code == UNKNOWN
    assert only_line(ended).startswith("LEADER UNKNOWN - ")
    assert said.lower() in ended.output.lower()


def test_an_agent_that_is_down_or_hangs_is_unknown(cluster: Cluster) -> None:
    """Nobody knows how well it is; `--timeout` says how long to be patient."""
    follower = cluster.others(cluster.settle())[0]
    with follower.paused():
        assert follower.run("health", "--timeout", "300ms").code == UNKNOWN
    follower.stop()
    ended = follower.run("health")
    assert ended.code == UNKNOWN
    assert only_line(ended).startswith("LEADER UNKNOWN - no agent has a socket at")
    follower.environment["LEADER_SOCKET"] = "/" + "x" * 200
    assert follower.run("health").code == UNKNOWN
    follower.environment.clear()


def test_an_instance_down_is_a_warning_with_its_name_and_remedy(cluster: Cluster) -> None:
    """Nothing is lost yet."""
    assert cluster.quorum is not None
    leader = cluster.settle()
    cluster.quorum.kill(0)
    until(lambda: next(iter(leader.problems().values())), "the server is reported")
    ended = leader.run("health")
    assert (ended.code, only_line(ended).startswith("LEADER WARNING - Redis server ")) == (WARNING, True)
