"""`leader status` against a real agent: on a terminal, piped and as JSON."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import IO

import pytest

from tests.e2e.terminal import SIZE, on_terminal
from tests.e2e.timeouts import LONG_TIMEOUT
from tests.integration.long_leases import long_lease_cluster
from tests.support.agents import Cluster, Node, ProcessResult, Settings
from tests.support.polling import until
from tests.support.processes import running
from tests.support.schemas import check

pytestmark = pytest.mark.xdist_group("status")

SLOW_MODULES = {"typer", "rich", "asyncio", "subprocess", "redis", "h11", "psutil"}
SLOW_MODULES |= {"threading", "ssl", "pathlib", "shutil", "urllib.parse"}
COLUMNS = SIZE[0]
ELECTIONS = {"default": 100, "reports": 50}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run two agents with two elections.

    A Redis request times out after a tenth of the lease. If a stall outlasted that, an agent would report,
    correctly, that it sees no majority.
    """
    with long_lease_cluster(lease_s=40, elections=ELECTIONS) as cluster:
        yield cluster


@pytest.fixture
def leader(cluster: Cluster) -> Node:
    """Return the leader of `default`, once the cluster has settled."""
    return cluster.settle()


@pytest.fixture
def candidate(cluster: Cluster, leader: Node) -> Node:
    """Return the other node."""
    return cluster.others(leader)[0]


def is_one_line_error(ended: ProcessResult) -> bool:
    """Return whether the only output is one line on stderr."""
    return not ended.output and ended.stderr.startswith("leader: ") and ended.stderr.count("\n") == 1


def test_status_json_matches_schema(leader: Node, candidate: Node) -> None:
    """On both nodes, every field is present with its type, and there are no others."""
    for node in (leader, candidate):
        said = node.query("status", "--json")
        assert said.code == 0
        check(json.loads(said.output), "status")


def test_election_status_json_matches_schema(leader: Node) -> None:
    """It has the same form as an election in the full status."""
    said = json.loads(leader.query("status", "reports", "--json").output)
    check(said, "status", "election")
    assert said["election"] == "reports"


def test_status_without_majority_matches_schema_and_shows_leader_as_unknown(cluster: Cluster) -> None:
    """The node cannot reach any Redis server."""
    alone = cluster.add("alone", Settings(["unix:///nowhere/1", "unix:///nowhere/2", "unix:///nowhere/3"]))
    alone.start()
    try:
        until(lambda: all(alone.problems().values()), "every server has failed to respond")
        said = json.loads(alone.query("status", "--json").output)
        check(said, "status")
        assert said["tolerates"] == -1
        told = alone.query("status").output
        assert "no majority" in told.splitlines()[1]
        assert "who leads default is unknown: this node sees no majority" in told
        assert "nobody" not in told + alone.query("status", "default").output
        asked = alone.run("is-leader", "-v", *LONG_TIMEOUT)
        who = "who does is unknown: this node sees no majority"
        assert (asked.code, asked.output) == (1, f"alone does not lead default; {who}\n")
        assert who in alone.run("step-down").stderr
    finally:
        cluster.remove(alone)


def test_newly_started_node_is_not_shown_as_cut_off(cluster: Cluster, leader: Node) -> None:
    """It first registers before any server has replied, which must not count as a missing majority."""
    new = cluster.add("new")
    new.start()
    try:
        seen = until(
            lambda: [node for node in leader.status()["nodes"] if node["name"] == "new"],
            "the new node registers",
        )
        assert seen[0]["sees_majority"], new.log()
        until(
            lambda: {node["ahead_s"] for node in leader.status()["nodes"]} == {0},
            "every node reports its clock offset from the servers",
        )
    finally:
        new.stop()  # so that it leaves the list of nodes
        cluster.remove(new)


def test_status_json_matches_api_response(leader: Node) -> None:
    """The command adds and omits nothing. Only ages differ between two requests."""
    said = json.loads(leader.query("status", "--json").output)
    asked = leader.client().status()
    assert said.keys() == asked.keys()
    assert [said[name] for name in ("cluster", "node", "version", "majority")] == [
        asked[name] for name in ("cluster", "node", "version", "majority")
    ]


def test_piped_status_names_leader_on_every_node(leader: Node, candidate: Node) -> None:
    """It is plain text, with the leader and this node's role in the election's line."""
    for node, role in ((leader, "holder"), (candidate, "candidate")):
        said = node.query("status")
        (line,) = (line for line in said.output.splitlines() if line.startswith("default "))
        assert line.split()[1] == leader.name
        assert line.split()[3] == role
        assert "\x1b" not in said.output
        assert node.query("status", "default").output.startswith(f"election default: {leader} leads with ")


def test_status_without_agent_exits_3(tmp_path: Path, leader: Node) -> None:
    """The error names the socket."""
    path = tmp_path / "none.sock"
    said = leader.run("status", "--socket", str(path))
    assert said.code == 3
    assert is_one_line_error(said)
    assert str(path) in said.stderr


def test_status_with_hung_agent_exits_3_after_timeout(candidate: Node) -> None:
    """A stopped agent does not block the command."""
    with candidate.paused():
        said = candidate.run("status", "--timeout", "200ms")
    assert said.code == 3
    assert "--timeout" in said.stderr


def status_into(node: Node, stream: IO[str]) -> tuple[int, str]:
    """Run `leader status` with this stdout, and return its exit code and stderr."""
    command = node.command("status", *LONG_TIMEOUT)
    with running(command, env=node.base_environment(), stdout=stream, stderr=subprocess.PIPE) as process:
        _, stderr = process.communicate(timeout=30)
    return process.returncode, stderr


def test_status_exits_1_silently_when_stdout_is_closed(leader: Node) -> None:
    """As in `leader status | head -0`."""
    reading, writing = os.pipe()
    os.close(reading)
    with os.fdopen(writing, "w") as pipe:
        assert status_into(leader, pipe) == (1, "")


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="needs /dev/full")
def test_status_on_full_disk_exits_1_with_one_line(leader: Node) -> None:
    """As in `leader status >file` without free space."""
    error = "leader: the output cannot be written: No space left on device\n"
    with Path("/dev/full").open("w") as full:
        assert status_into(leader, full) == (1, error)


def test_health_imports_no_slow_modules() -> None:
    """Importing typer, rich or asyncio would take longer than the request."""
    program = "import sys; from leader.cli.main import main; main(['health', '--nope']); print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    loaded = set(done.stdout.split())
    assert "leader.cli.health" in loaded
    assert not loaded & SLOW_MODULES


def test_status_on_terminal_is_coloured_and_fits_width(leader: Node) -> None:
    """NO_COLOR turns the colours off."""
    coloured = {**leader.base_environment(), "TERM": "xterm-256color"}
    for environment, colour in ((coloured, True), ({**coloured, "NO_COLOR": "1"}, False)):
        with on_terminal(leader.command("status", *LONG_TIMEOUT), environment) as terminal:
            assert terminal.ends() == 0
        assert bool(re.match(r"\x1b\[1;3[1-3]m(OK|WARNING|CRITICAL): cluster ", terminal.output)) is colour
        assert ("\x1b" in terminal.output) is colour
        lines = re.sub(r"\x1b\[[0-9;]*m", "", terminal.output).splitlines()
        assert max(map(len, lines)) <= COLUMNS
        assert re.search(rf"{leader.name} \(this node\) has led default\b", terminal.output)
