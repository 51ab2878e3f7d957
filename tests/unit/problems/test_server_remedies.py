"""The sentence and the remedy for Redis servers without a vote, by their fault and by what starts them."""

from dataclasses import replace

import pytest

from leader.membership.entry import NodeRegistryEntry, digest_hosted_server, find_server_nodes
from leader.model.cluster_state import ClusterState
from leader.model.cron_readiness import CronReadiness, NodeCronReadinessFault
from leader.model.server_hosts import ServerHosts, ServerLauncher
from leader.problems.problem_rules import find_problems
from leader.redis_client.failures import (
    RedisErrorContext,
    explain_error_reply,
    explain_failure,
    explain_timeout,
)
from leader.redis_client.server_faults import describe_server_fault
from tests.unit.problems.safeguard_examples import healthy_state, with_node, with_view

FAULTS = {
    "stopped": lambda context: explain_failure(context, ConnectionRefusedError(111, "refused")),
    "silent": lambda context: explain_timeout(context, "answering", 1000),
    "password": lambda context: explain_error_reply(context, "NOAUTH"),
}
NODES = {name: name for name in "abc"}
SYSTEMD = ServerHosts(NODES, ServerLauncher.SYSTEMD)
SET_PASSWORD = "set password_file (and username, with an ACL user) under [quorum]"


def with_faults(hosts: ServerHosts, **faults: str) -> ClusterState:
    """Return the state of three machines on which the named servers have these faults."""
    state = healthy_state("abc")
    servers = [
        replace(each, votes=each.name not in faults, answered_ms_ago=0) for each in state.view.instances
    ]
    problems = {name: FAULTS[fault](RedisErrorContext(name, name, "prod")) for name, fault in faults.items()}
    return replace(
        with_view(state, instances=tuple(servers), tolerates=1 - len(faults)),
        server_hosts=hosts,
        server_faults={name: describe_server_fault(name, each, hosts) for name, each in problems.items()},
    )


def first_problem(state: ClusterState) -> tuple[str, str]:
    """Return the fault and the remedy of the worst problem."""
    problem = find_problems(state)[0]
    return problem.fault, problem.remedy


@pytest.mark.parametrize(
    ("nodes", "launcher", "remedy"),
    [
        (NODES, ServerLauncher.SYSTEMD, "run on c: systemctl start leader-redis"),
        (NODES, ServerLauncher.COMMAND, "start `leader redis`, or its container, on c"),
        (NODES, ServerLauncher.EXTERNAL, "start Redis on c"),
        ({}, ServerLauncher.SYSTEMD, "run on its machine: systemctl start leader-redis"),
        ({}, ServerLauncher.COMMAND, "start `leader redis`, or its container, on its machine"),
        ({}, ServerLauncher.EXTERNAL, "start its server, or correct the URL"),
    ],
)
def test_remedy_of_a_stopped_server_fits_its_launcher(
    nodes: dict, launcher: ServerLauncher, remedy: str
) -> None:
    """Only a server that leader runs under systemd has a known unit."""
    title = "the Redis server on c" if nodes else "Redis server c"
    state = with_faults(ServerHosts(nodes, launcher), c="stopped")
    assert first_problem(state) == (f"{title} refuses connections", remedy)


@pytest.mark.parametrize(
    ("fault", "text", "remedy"),
    [
        ("silent", "c and its Redis server are down", "start the machine c, or check its network"),
        ("stopped", "c and its Redis server are down", "run on c: systemctl start leader-redis leader"),
        ("password", "c is down, and the Redis server on c requires a password", SET_PASSWORD),
    ],
)
def test_server_that_is_lost_with_its_node_has_one_remedy_for_both(
    fault: str, text: str, remedy: str
) -> None:
    """A refused connection proves that the machine runs."""
    state = replace(with_faults(SYSTEMD, c=fault), alive={"a", "b"}, last_seen_ms_ago={"c": 0})
    assert first_problem(state) == (text, remedy)


@pytest.mark.parametrize(
    ("hosts", "fault", "dead", "text", "remedy"),
    [
        (
            ServerHosts(),
            "silent",
            "c",
            "c is down, and Redis server c did not answer within 1000 ms",
            "start the machine c, or check its network",
        ),
        (
            SYSTEMD,
            "stopped",
            "b",
            "b is down, and the Redis server on c refuses connections",
            "run on c: systemctl start leader-redis; check b",
        ),
        (ServerHosts(NODES), "stopped", "c", "c and its Redis server are down", "start Redis on c"),
    ],
    ids=["unknown machine", "other machine", "external server"],
)
def test_remedy_of_a_lost_node_and_server_names_only_known_units(hosts, fault, dead, text, remedy) -> None:
    """Both have stopped at the same time."""
    state = replace(with_faults(hosts, c=fault), alive=set(NODES) - {dead}, last_seen_ms_ago={dead: 0})
    assert first_problem(state) == (text, remedy)


@pytest.mark.parametrize(
    ("priority", "spares"),
    [({"default": 1, "db": 0}, "1"), ({"default": 0}, "no"), ({"default": 1, "db": 1}, "no")],
)
def test_spare_leader_can_take_over_all_of_its_elections(priority: dict, spares: str) -> None:
    """Node b has these priorities, and its cron lacks the lines of db."""
    state = with_node(with_faults(SYSTEMD, c="silent"), "b", priority=priority)
    faults = [NodeCronReadinessFault("db", "b", CronReadiness.NO_LINES)]
    state = replace(state, alive={"a", "b"}, last_seen_ms_ago={"c": 0}, cron_faults=faults)
    assert find_problems(state)[0].note == f"{spares} spare leader; 2 of 3 Redis servers left"


def test_advice_without_systemd_or_known_nodes_names_neither() -> None:
    """One unknown node makes it name all servers."""
    hosts = ServerHosts({"x": "web1"}, ServerLauncher.COMMAND)
    assert hosts.start_advice("x", "y") == "start `leader redis`, or its container, on the machines of x, y"
    assert hosts.silence_advice("x") == "check the network to web1, and that Redis runs there"


def test_silent_server_of_a_live_node_does_not_blame_the_machine() -> None:
    """This also holds if another node has died at the same time."""
    state = with_faults(SYSTEMD, c="silent")
    remedy = "check the network to c, and run there: systemctl status leader-redis"
    assert first_problem(state) == ("the Redis server on c did not answer within 1000 ms", remedy)
    assert (
        first_problem(replace(state, alive={"a", "c"}, last_seen_ms_ago={"b": 0}))[1] == f"{remedy}; check b"
    )


@pytest.mark.parametrize(
    ("b", "c", "remedy"),
    [
        ("stopped", "stopped", "run on b, c: systemctl start leader-redis"),
        ("stopped", "silent", "restore access to the Redis servers on b, c"),
        ("password", "password", SET_PASSWORD),
        ("silent", "password", f"for the Redis server on c: {SET_PASSWORD}"),
    ],
)
def test_remedy_of_a_lost_majority_follows_from_the_servers_faults(b: str, c: str, remedy: str) -> None:
    """A node that reaches no server cannot tell whether it is cut off itself."""
    assert first_problem(with_faults(SYSTEMD, b=b, c=c))[1] == remedy


def test_new_machine_with_the_address_of_a_dead_one_hosts_its_server() -> None:
    """A machine with two servers would not tell them apart, so it names neither."""

    def entry(node: str, started_ms: int, *addresses: str) -> NodeRegistryEntry:
        digest = digest_hosted_server(addresses)
        return NodeRegistryEntry(node, "", 0, started_ms, "", True, True, hosted_server=digest)

    entries = entry("new", 2, "x:1/0"), entry("old", 1, "x:1/0"), entry("both", 1, "y:1/0", "y:2/0")
    assert find_server_nodes(entries, {"x:1/0": "x", "y:1/0": "y1", "y:2/0": "y2"}) == {"x": "new"}


def test_problem_of_a_server_has_the_kind_of_its_failure() -> None:
    """The doctor compares it with the failure that its own probe has found."""
    assert find_problems(with_faults(SYSTEMD, c="password"))[0].variant == "not-authenticated"
