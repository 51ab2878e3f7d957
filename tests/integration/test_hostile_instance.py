"""One of three servers sends malicious replies, and the agents carry on with the other two."""

from collections.abc import Callable, Iterator

import pytest

from leader.base import clock
from tests.benchmarks.meter import memory
from tests.faults.hostile import (
    REPLY_GENERATORS,
    MisbehavingServer,
    ReplyGenerator,
    hostile_server,
    identifies_as,
    lies,
    silence,
)
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory, term_of
from tests.support.polling import always, until
from tests.support.redis_servers import RedisServers

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("hostile-instance")]

LEASE = "3s"
FOR_S = 1.0
MAX_MB = 160
MAX_LOG_LINES = 60
TEN_YEARS_MS = 10 * 366 * 24 * 3600 * 1000


@pytest.fixture(scope="module")
def honest() -> Iterator[RedisServers]:
    """Run two real servers."""
    with quorum_of(2) as servers:
        yield servers


@pytest.fixture(scope="module")
def hostile() -> Iterator[MisbehavingServer]:
    """Run the malicious server."""
    with short_directory() as directory, hostile_server(directory / "evil.sock") as server:
        yield server


@pytest.fixture(scope="module")
def pair(honest: RedisServers, hostile: MisbehavingServer) -> Iterator[Cluster]:
    """Run two nodes on the three servers."""
    with short_directory() as directory:
        settings = Settings([*honest.urls, hostile.url], lease=LEASE)
        with Cluster(directory, settings, "ab") as cluster:
            cluster.wait_for_leader()
            yield cluster


@pytest.mark.parametrize("generator", REPLY_GENERATORS, ids=lambda generator: generator.__name__)
def test_malicious_server_does_not_affect_the_leadership(
    pair: Cluster, hostile: MisbehavingServer, generator: ReplyGenerator, figures: Callable[[str], None]
) -> None:
    """There is no second leader, lost lease or crash, and memory and log stay small."""
    leader = pair.wait_for_leader()
    term, lines = term_of(leader), {node: len(node.log().splitlines()) for node in pair.nodes.values()}
    commands, sent = hostile.commands, hostile.sent_bytes
    hostile.turn_to(generator)
    until(lambda: hostile.commands > commands + 2, "the malicious server has received requests")
    always(lambda: [n for n in pair.nodes.values() if n.leads()] == [leader], "only this node leads", FOR_S)
    assert term_of(leader) == term < clock.wall_ms() + TEN_YEARS_MS
    for node in pair.nodes.values():
        assert memory(node.pid).rss < MAX_MB
        assert len(node.log().splitlines()) - lines[node] < MAX_LOG_LINES
        assert all(line.isprintable() for line in node.log().splitlines())
        assert "Traceback" not in node.log()
    max_mb = max(memory(node.pid).rss for node in pair.nodes.values())
    figures(
        f"{generator.__name__}: {(hostile.sent_bytes - sent) / 1e6:.1f} MB sent, {max_mb:.0f} MB resident"
    )


@pytest.mark.parametrize("command", ["status", "history", "jobs", "doctor"])
def test_malicious_server_cannot_inject_control_characters_into_output(
    pair: Cluster, hostile: MisbehavingServer, command: str
) -> None:
    """It forges the names of nodes, jobs and versions."""
    commands = hostile.commands
    hostile.turn_to(lies)
    until(lambda: hostile.commands > commands + 2, "the malicious server has received requests")
    node = pair.nodes["a"]
    words = ["--config", str(node.config)] if command == "doctor" else []
    ended = node.run(command, *words)
    assert ended.output
    assert all(line.isprintable() for line in (ended.output + ended.stderr).splitlines())
    assert ended.output.isascii() or "\u202e" not in ended.output


def test_forged_terms_neither_block_failover_nor_inflate_the_term(
    pair: Cluster, hostile: MisbehavingServer
) -> None:
    """The successor's term stays close to the clock."""
    for generator in REPLY_GENERATORS[:2]:
        leader = pair.wait_for_leader()
        hostile.turn_to(generator)
        term = term_of(leader)
        leader.kill()
        next_leader = pair.wait_for_leader(other_than=leader)
        assert term < term_of(next_leader) < clock.wall_ms() + TEN_YEARS_MS
        leader.start()


def reload_leader(pair: Cluster, hostile: MisbehavingServer, generator: ReplyGenerator) -> Node:
    """Reload the leader while the malicious server uses this reply generator, and return the leader."""
    leader = pair.wait_for_leader()
    with pair.alone(leader):
        hostile.turn_to(generator)
        leader.reload()
        until(leader.leads, "the node leads again")
    return leader


def since_reload(node: Node) -> str:
    """Return the agent's log since its last reload."""
    return node.log().rpartition("agent re-executes")[2]


def test_server_impersonating_another_does_not_end_a_reloaded_agent(
    pair: Cluster, hostile: MisbehavingServer
) -> None:
    """The two servers share one vote, which is logged once."""
    hostile.turn_to(silence)
    for node in pair.nodes.values():
        node.reload()  # at its first start, unlike after a reload, an agent exits on a duplicate server
    instances = pair.wait_for_leader().status()["instances"]
    process = next(one["process"] for one in instances if one["process"])
    leader = reload_leader(pair, hostile, identifies_as(process))
    until(lambda: since_reload(leader).count("lists one server twice") == 1, "the error is logged")
    hostile.turn_to(lies)


@pytest.mark.parametrize("process", ["", "x" * 100_000, 7, None, ["1"]], ids=lambda said: str(said)[:5])
def test_server_with_invalid_process_id_cannot_vote_after_a_reload(
    pair: Cluster, hostile: MisbehavingServer, process: object
) -> None:
    """The status shows a problem, and the node keeps leading."""
    leader = reload_leader(pair, hostile, identifies_as(process))
    until(lambda: sum(map(bool, leader.problems().values())) == 1, "the status shows the server's problem")
    assert "lists one server twice" not in since_reload(leader)
