"""User mistakes produce the right exit code and a one-line error with a remedy.

The agent goes on wherever it safely can.
"""

import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from tests.e2e.timeouts import LONG_TIMEOUT
from tests.faults.wall import wall
from tests.integration.long_leases import LONG_LEASE_S, long_lease_cluster
from tests.support.agents import CLUSTER, LEASE_S, Cluster, Node, Settings, quorum_of, record_of, term_of
from tests.support.lone import only_error_line, standalone_node
from tests.support.polling import always, until

pytestmark = pytest.mark.xdist_group("bad-input")
BAD_CONFIGURATION, UNKNOWN, WRONG_USAGE = 78, 3, 2


@pytest.fixture(scope="module")
def pair() -> Iterator[Cluster]:
    """Run two agents on TCP servers. Each test first lets them settle."""
    with long_lease_cluster(transport="tcp") as cluster:
        yield cluster


# The configuration.

URLS = ("redis://10.0.0.1:6379", "redis://10.0.0.2:6379", "redis://10.0.0.3:6379")


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        (Settings(URLS, more="[elections.default]\nprioritty = 3"), 'did you mean "priority"?'),
        (Settings(URLS, more='[quorums]\nlease = "1s"'), 'did you mean "quorum"?'),
        (Settings(URLS, lease="ten seconds"), "quorum.lease"),
        (Settings(URLS, lease="-1s"), "quorum.lease"),
        (Settings(URLS, lease="100ms"), "must be from 1s to 1h"),
        (Settings(URLS, lease="2h"), "must be from 1s to 1h"),
        (Settings((*URLS, "redis://10.0.0.1:6379/0")), "each server has one vote"),
        (Settings((*URLS, "redis://LOCALHOST:6379")), "the same server on every node"),
        (Settings(("http://10.0.0.1",)), "quorum.instances[0]"),
        (Settings(()), "must list the URL of at least one Redis server"),
        (Settings(URLS, more='[fitness]\ncommand = "fit"'), "must be a list of non-empty strings"),
        (Settings(URLS, more="[elections.reports\n"), "is not TOML"),
    ],
    ids=[
        "a key that is nearly right",
        "a table that is nearly right",
        "no duration",
        "a negative duration",
        "a lease too short to be renewed",
        "a lease too long",
        "a server twice",
        "a loopback address among others",
        "no Redis URL",
        "no instance",
        "a wrong type",
        "no TOML",
    ],
)
def test_invalid_configuration_exits_78_with_one_error_line(settings: Settings, words: str) -> None:
    """The agent and `config check` print the same line, and the agent leaves no socket."""
    with standalone_node(settings) as node:
        ended = node.run_agent()
        assert ended.code == BAD_CONFIGURATION
        assert words in only_error_line(ended)
        assert str(node.config) in only_error_line(ended)
        assert not node.socket.exists()
        checked = node.run("config", "check", "--config", str(node.config))
        assert (checked.code, only_error_line(checked)) == (BAD_CONFIGURATION, only_error_line(ended))


def test_server_listed_under_two_addresses_exits_78() -> None:
    """The agent identifies a server by its process, and the error names both addresses."""
    # The servers are not shared, because other tests leave a lease on those.
    with quorum_of(2, transport="tcp") as quorum, wall(quorum.urls[:1]) as proxies:
        urls = [*quorum.urls, proxies.urls[0]]
        with standalone_node(Settings(urls, f"{LONG_LEASE_S}s")) as node:
            ended = node.run_agent()
        assert record_of(quorum, 0).get("state") != "held"
    assert ended.code == BAD_CONFIGURATION
    assert "lists one server twice" in only_error_line(ended)
    for url in (urls[0], urls[2]):
        assert url.removeprefix("redis://") in only_error_line(ended)


# Another configuration on one node (rule R10).


@pytest.mark.parametrize("difference", ["lease", "list"])
def test_node_with_different_quorum_settings_cannot_lead_and_says_why(pair: Cluster, difference: str) -> None:
    """With another lease or server list, it names the node whose settings apply, and disturbs no leader.

    Source: symfony docs#8847: nodes with different lists of servers, and nothing noticed.
    """
    leader = pair.settle()
    term = term_of(leader)
    others = {
        "lease": replace(pair.settings, lease="30s"),
        "list": replace(pair.settings, urls=pair.settings.urls[:2]),
    }
    odd = pair.add("odd", others[difference])
    try:
        odd.start()
        reason = until(
            lambda: text if "different server list, lease or generation" in (text := odd.reason()) else "",
            "the status shows the reason",
        )
        remedy = f"written by node {leader.name}: compare with `leader quorum`"
        assert remedy in reason
        until(lambda: remedy in " ".join(odd.query("status", "default").output.split()), "it is printed")
        always(lambda: not odd.leads(), "the node does not lead", LEASE_S * 2)
        assert odd.query("is-leader").code == 1
        odd.wait_for_log("this node cannot become leader")
        (told,) = [line for line in odd.log().splitlines() if "this node cannot become leader" in line]
        assert f"has a different server list, lease or generation, written by node {leader.name}" in told
        assert odd.get("/readyz") == 503
        # With two servers, one request timeout is CRITICAL for a moment.
        until(
            lambda: (
                (checked := odd.query("health")).code == 1
                and "odd cannot become leader: Redis server" in checked.output
            ),
            "the health check warns",
        )
        entry = ("HGET", f"leader:{CLUSTER}:about", "odd")
        until(lambda: b'"contends":false' in pair.quorum.execute(0, *entry), "nobody names it as a successor")
    finally:
        pair.remove(odd)
    assert leader.leads()
    assert term_of(leader) == term


# Sockets, elections, commands.


def test_unknown_election_exits_2_and_lists_existing_elections(pair: Cluster) -> None:
    """A typo in a crontab must not look like "another node leads"."""
    node = pair.settle()
    for command in ("is-leader", "status", "wait"):
        ended = node.query(command, "reprots")
        assert ended.code == WRONG_USAGE
        assert "there is: default" in only_error_line(ended)


def test_is_leader_exits_3_without_an_agent(pair: Cluster) -> None:
    """An unknown result differs from "not the leader"."""
    node = pair.settle()
    for path in (
        node.directory / "nowhere.sock",
        node.directory / "no" / "dir" / "x.sock",
        node.config / "x",
    ):
        ended = node.run("is-leader", "--socket", str(path))
        assert ended.code == UNKNOWN
        assert "start `leader agent`" in only_error_line(ended)


@pytest.mark.parametrize("command", [("is-leader",), ("status",), ("wait", "--timeout", "1s")])
def test_client_reports_overlong_socket_path(command: Sequence[str]) -> None:
    """The kernel's limit is 107 bytes. The exit code is neither 0 nor 1."""
    with standalone_node(Settings(URLS)) as node:
        path = node.directory / ("x" * 120)
        ended = node.run(*command, "--socket", str(path))
        assert ended.code in {UNKNOWN, BAD_CONFIGURATION}
        assert "107" in only_error_line(ended)


def test_agent_exits_78_on_overlong_socket_path() -> None:
    """The error names the limit."""
    with standalone_node(Settings(URLS)) as node:
        node.environment["LEADER_SOCKET"] = str(node.directory / ("x" * 120))
        ended = node.run_agent()
    assert ended.code == BAD_CONFIGURATION
    assert "107" in only_error_line(ended)


def test_agent_does_not_replace_a_regular_file_at_its_socket_path() -> None:
    """The file may be valuable."""
    with standalone_node(Settings(URLS)) as node:
        node.socket.write_text("precious")
        ended = node.run_agent()
        assert ended.code not in {0, UNKNOWN}
        assert "exists and is not a socket" in only_error_line(ended)
        assert node.socket.read_text() == "precious"


@pytest.mark.needs("root")
def test_is_leader_exits_3_without_permission_for_the_socket(pair: Cluster) -> None:
    """The user may not search the socket's directory, which must not look like "not the leader"."""
    node = pair.settle()
    node.directory.parent.chmod(0o755)
    node.directory.chmod(0o700)
    try:
        assert run_is_leader_as_nobody(node).returncode == UNKNOWN
        assert "this user may not open" in run_is_leader_as_nobody(node).stderr
    finally:
        node.directory.chmod(0o755)
    assert run_is_leader_as_nobody(node).returncode == 0


def run_is_leader_as_nobody(node: Node) -> "subprocess.CompletedProcess[str]":
    """Run `is-leader` as the user nobody."""
    # Import before dropping privileges, because only root may be able to read the interpreter's files.
    ask = "import sys; from leader.fastpath import is_leader; sys.exit(is_leader(sys.argv[1:]))"
    drop = "import os; os.setgid(65534); os.setgroups([]); os.setuid(65534);"
    return subprocess.run(
        [
            sys.executable,
            "-c",
            f"import leader.fastpath, leader.base.durations, leader.errors; {drop} {ask}",
            "--socket",
            str(node.socket),
            *LONG_TIMEOUT,
        ],
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
