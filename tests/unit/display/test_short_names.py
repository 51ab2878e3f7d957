"""Short names of nodes and Redis servers."""

import random
from dataclasses import replace

import pytest

from leader.base.sentence import Sentence
from leader.base.snapshot import StoppedNodeView
from leader.display.short_names import ShortNames
from leader.display.table import format_plain
from tests.unit.display.examples import AWS_HOSTS as HOSTS
from tests.unit.display.examples import three_machines

AWS = ShortNames(HOSTS, [f"{host}:7380/0" for host in HOSTS])


@pytest.mark.parametrize(
    ("nodes", "expected"),
    [
        (" ".join(HOSTS), "ip-10-0-1-23 ip-10-0-2-23 ip-10-0-3-23"),
        (HOSTS[0], "ip-10-0-1-23"),
        ("web1.eu.example.com web1.us.example.com web2.us.example.com", "web1.eu web1.us web2"),
        ("web1 web1.example.com", "web1 web1.example"),
        ("web1.example.com web1.example.com.au", "web1.example.com web1.example.com.au"),
        ("10.0.1.23 web.1 worker.1 db.prod", "10.0.1.23 web.1 worker.1 db.prod"),
    ],
)
def test_node_loses_as_much_of_its_domain_as_keeps_it_distinct(nodes, expected):
    """An address and a name such as `web.1` have no domain."""
    assert list(map(ShortNames(nodes.split()).node, nodes.split())) == expected.split()


def test_former_node_is_shortened_without_taking_a_present_nodes_name():
    """A job's old runs name nodes that have left the registry."""
    assert AWS.node("ip-10-0-9-9.eu-west-1.compute.internal") == "ip-10-0-9-9"
    assert AWS.node("ip-10-0-1-23.us-east-1.compute.internal") == "ip-10-0-1-23.us-east-1"


@pytest.mark.parametrize(
    ("servers", "expected"),
    [
        (" ".join(f"{host}:7380/0" for host in HOSTS), "ip-10-0-1-23 ip-10-0-2-23 ip-10-0-3-23"),
        ("10.0.1.11:7380/0 10.0.2.11:7380/0", "10.0.1.11 10.0.2.11"),
        ("127.0.0.1:7001/0 127.0.0.1:7002/0", "127.0.0.1:7001 127.0.0.1:7002"),
        ("a:6379/0 b:6379/1", "a/0 b/1"),
        ("a.example.com:6379/0 b.exmaple.com:6379/0", "a.example b.exmaple"),
        ("redis.example.com:6379/0", "redis.example.com:6379"),
        ("first /run/redis.sock", "first /run/redis.sock"),
        ("a a:6379/0 b:6379/0", "a a:6379/0 b:6379/0"),
    ],
)
def test_server_loses_only_what_all_servers_share(servers, expected):
    """A domain that differs may be a typo, and a chosen name stays."""
    assert list(map(ShortNames((), servers.split()).server, servers.split())) == expected.split()


def test_sentence_gets_short_names_and_keeps_the_port():
    """The port tells the server from the node of the same name."""
    first, second, third = HOSTS
    server = f"{first}:7380/0"
    start = t"{first:node} is down, and Redis server {server:server} refuses "
    assert AWS.render(Sentence(start, t"{second:node}'s login on {third:node}.")) == (
        "ip-10-0-1-23 is down, and Redis server ip-10-0-1-23:7380 refuses "
        "ip-10-0-2-23's login on ip-10-0-3-23."
    )


def test_name_without_a_mark_stays_exact():
    """People copy commands, and `ssh` may need the domain."""
    text = Sentence(t"run on {HOSTS[0]:node}: leader quorum --ssh USER@{HOSTS[1]}")
    assert AWS.render(text) == f"run on ip-10-0-1-23: leader quorum --ssh USER@{HOSTS[1]}"


def test_pipe_gets_exact_names():
    """Scripts compare them with their own host names."""
    cells = (
        AWS.node_cell(HOSTS[0]),
        AWS.server_cell(f"{HOSTS[0]}:7380/0"),
        AWS.cell(Sentence(t"on {HOSTS[0]:node}")),
    )
    assert [each.text for each in cells] == ["ip-10-0-1-23", "ip-10-0-1-23", "on ip-10-0-1-23"]
    assert format_plain(*cells) == f"{HOSTS[0]}\n{HOSTS[0]}:7380/0\non {HOSTS[0]}\n"


@pytest.mark.parametrize(
    ("nodes", "expected"),
    [
        ("billing-7d9f8b6c5-x2x4q billing-7d9f8b6c5-m8k2p", "billing…-x2x4q billing…-m8k2p"),
        ("production-eu-01-worker production-eu-02-worker", "…01-worker …02-worker"),
        ("production-01-application-server production-02-application-server", "…01… …02…"),
    ],
)
def test_names_beyond_the_width_keep_the_part_that_differs(nodes, expected):
    """The middle is cut out only if that leaves them distinct."""
    names = ShortNames(nodes.split())
    assert [names.node(name, 14) for name in nodes.split()] == expected.split()


@pytest.mark.parametrize("seed", range(20))
def test_any_names_stay_distinct_within_the_width(seed):
    """The names consist of a few repeated words, so that many are alike."""
    choose = random.Random(seed)
    words = "production", "eu-", "us-", "01", "02", "-worker", ".example", ".com"
    nodes = {"".join(choose.choices(words, k=choose.randint(1, 7))) for _ in range(200)}
    names, width = ShortNames(nodes), choose.randint(8, 20)
    fitted = {names.node(name, width) for name in nodes}
    assert len(fitted) == len(nodes)
    assert max(map(len, fitted)) <= width


@pytest.mark.parametrize(
    ("nodes", "width", "expected"),
    [
        ("abcdefgh", 8, "abcdefgh"),
        ("abcdefghi", 8, "abcd…ghi"),
        ("abcdefghi", 0, "…"),
        ("abcdefgh abcdxefgh", 8, "abcdefgh abcd…fgh"),
        ("worker-123456", 8, "worker-…"),
        ("worker-a12345b", 10, "worker-a…b"),
        ("ip-10-123-worker", 14, "ip-10-…worker"),
        ("123456789", 4, "…"),
        ("production-eu-1-worker production-eu-2-worker", 9, "…1-worker …2-worker"),
        ("production-eu-1-worker production-eu-2-worker", 8, "…1… …2…"),
        ("app-one-x-long-end app-one-y-long-end database-primary", 8, "…x… …y… data…ary"),
        ("app-one-x-worker app-one-y-worker app-two-z-server", 12, "…one-x…orker …one-y…orker …two-z…erver"),
        ("aaaaaaxaaaaaa aaaaaayaaaaaa", 8, "aaa…aa#1 aaa…aa#2"),
        ("aaaaaaxaaaaaa aaaaaayaaaaaa", 2, "#1 #2"),
    ],
)
def test_long_name_loses_its_middle_but_no_part_of_a_number(nodes, width, expected):
    """Names that would then be equal show their difference, and otherwise get numbers."""
    names = ShortNames(nodes.split())
    assert [names.node(name, width) for name in nodes.split()] == expected.split()


def test_unknown_server_and_a_socket_keep_their_names():
    """A socket's path may end like an address."""
    names = ShortNames((), ["/run/a:1/0", "/run/b:1/0"])
    assert [names.server(name) for name in ("/run/a:1/0", "other:1/0")] == ["/run/a:1/0", "other:1/0"]


def test_domain_stays_if_one_server_has_none():
    """Without the shared end, that name would be empty."""
    names = ShortNames((), ["a.example.com:1/0", "example.com:1/0"])
    assert names.server("a.example.com:1/0") == "a.example.com"


def test_all_nodes_that_a_status_mentions_are_told_apart():
    """A registered node, a stopped one and a rival each have a namesake in another domain."""
    view = three_machines(["a.eu.example.com", "b.eu.example.com", "c.eu.example.com"])
    nodes = (replace(view.nodes[0], rivals=("b.us.example.com",)), *view.nodes[1:])
    view = replace(view, nodes=nodes, stopped=(StoppedNodeView("a.us.example.com", 0),))
    names = ShortNames.of(view, ["c.us.example.com"])
    assert [names.node(node.name) for node in view.nodes] == ["a.eu", "b.eu", "c.eu"]


def test_cell_is_printable_and_shows_a_dash_for_nothing():
    """Other nodes supply the text."""
    assert AWS.cell("a\x1bb", "red")[:3] == ("a?b", "red", "a?b")
    assert AWS.cell("").text == "-"
    assert AWS.node_cell("").text == "-"
