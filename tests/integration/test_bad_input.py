"""User mistakes produce the right exit code and a one-line error with a remedy.

The agent goes on wherever it safely can.
"""

from collections.abc import Sequence
from dataclasses import replace

import pytest

from tests.faults.wall import wall
from tests.integration.long_leases import LONG_LEASE_S
from tests.support.agents import CLUSTER, LEASE_S, Cluster, Settings, quorum_of, record_of, term_of
from tests.support.lone import only_error_line, standalone_node
from tests.support.polling import always, until

pytestmark = pytest.mark.xdist_group("bad-input")
BAD_CONFIGURATION, UNKNOWN, WRONG_USAGE = 78, 3, 2


# The configuration.

URLS = ("redis://10.0.0.1:6379", "redis://10.0.0.2:6379", "redis://10.0.0.3:6379")


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        (Settings(URLS, more="[elections.default]\nprioritty = 3"), 'did you mean "priority"?'),
        (Settings(URLS, more="[elections.reports\n"), "is not TOML"),
    ],
    ids=["a mistyped key", "no TOML"],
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
            lambda: (
                text if "different server list, lease or settings version" in (text := odd.reason()) else ""
            ),
            "the status shows the reason",
        )
        remedy = f"written by node {leader.name}: compare with `leader quorum`"
        assert remedy in reason
        until(lambda: remedy in " ".join(odd.query("status", "default").output.split()), "it is printed")
        always(lambda: not odd.leads(), "the node does not lead", LEASE_S * 2)
        assert odd.query("is-leader").code == 1
        odd.wait_for_log("this node cannot become leader")
        (told,) = [line for line in odd.log().splitlines() if "this node cannot become leader" in line]
        assert (
            f"has a different server list, lease or settings version, written by node {leader.name}" in told
        )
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
    for command in ("is-leader", "status", "status --json", "wait"):
        ended = node.query(*command.split(), "reprots")
        assert (ended.code, ended.output, ended.stderr.count("\n")) == (WRONG_USAGE, "", 1)
        assert "there is: default" in only_error_line(ended)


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
