"""Nodes that fail their health check, a command or a resource limit, do not lead."""

import json
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from leader.demo.local_servers import LocalRedisServers
from tests.support.agents import Cluster, Node, Settings, short_directory
from tests.support.polling import until
from tests.support.processes import running

pytestmark = pytest.mark.xdist_group("fitness")
FAST = 'interval = "100ms"\ntimeout = "5s"\nrise = 2\nfall = 2'


@contextmanager
def cluster_with_health_check(
    quorum: LocalRedisServers, fitness: str, names: str = "ab"
) -> Iterator[Cluster]:
    """Start nodes with these `[fitness]` settings one by one, without waiting for a leader."""
    with short_directory() as directory:
        cluster = Cluster(directory, Settings(quorum.urls, more=f"[fitness]\n{FAST}\n{fitness}"), names)
        try:
            for node in cluster.nodes.values():
                node.start()
            yield cluster
        finally:
            cluster.__exit__()


def has_logged(word: str, node: Node) -> bool:
    """Return whether this node's agent has logged the text."""
    return word in node.log()


def test_unhealthy_leader_hands_over_and_can_lead_again_after_recovery(
    quorum: LocalRedisServers, tmp_path: Path
) -> None:
    """All nodes show the command's last output line, and each change is logged once."""
    command = ["/bin/sh", "-c", f'echo "$LEADER_NODE is ill" >&2; ! test -e {tmp_path}/$LEADER_NODE']
    with cluster_with_health_check(quorum, f"command = {json.dumps(command)}") as cluster:
        leader = cluster.wait_for_leader()
        illness = tmp_path / leader.name
        illness.touch()
        other = cluster.wait_for_leader(other_than=leader)
        assert f"{leader} is ill" in leader.reason()
        assert leader.status()["unfit"].endswith(f"exited with 1: {leader} is ill")

        def shown() -> bool:
            entries = {entry["name"]: entry for entry in other.status()["nodes"]}
            entry = entries[leader.name]
            return not entry["fit"] and "is ill" in entry["reason"]

        until(shown, "the other node shows it")
        assert leader.status()["nodes"][0]["vitals"]["memory_percent"] > 0
        illness.unlink()
        until(lambda: has_logged("is healthy again", leader), "the node is healthy again")
        assert leader.log().count("is unhealthy") == 1
        assert not leader.status()["unfit"]
        other.stop()
        cluster.wait_for_leader(other_than=other)


def test_leader_keeps_its_term_while_first_check_after_reload_is_pending(quorum: LocalRedisServers) -> None:
    """A pending check is no reason to hand over."""
    with cluster_with_health_check(quorum, 'command = ["/bin/sleep", "2"]\n', names="a") as cluster:
        leader = cluster.wait_for_leader()
        before = leader.leadership()
        leader.signal(signal.SIGHUP)
        until(lambda: leader.log().count("resumed the leadership") == 1, "the leadership is resumed")
        after = until(leader.leadership, "the agent responds")
        assert before
        assert (after.leader, after.term) == (True, before.term)
        assert "no longer leads" not in leader.log()


@pytest.mark.parametrize(
    ("fitness", "reason"),
    [
        ('command = ["/no/such/command"]', "/no/such/command cannot be started (No such file or directory)"),
        ('command = ["/etc/passwd"]', "/etc/passwd cannot be started (Permission denied)"),
        ('command = ["/bin/false"]', "/bin/false exited with 1"),
        ('command = ["/bin/sleep", "60"]\n', "/bin/sleep timed out"),
        ('min_free_disk = { "/" = "100%" }', "less than min_free_disk 100%"),
        ('required_mounts = ["/no/such/mount"]', "nothing is mounted at /no/such/mount"),
    ],
)
def test_node_whose_first_check_fails_never_leads_and_says_why(
    quorum: LocalRedisServers, fitness: str, reason: str
) -> None:
    """A broken machine must not take the lead at its boot."""
    with short_directory() as directory:
        more = f'[fitness]\ninterval = "100ms"\ntimeout = "500ms"\n{fitness}'
        cluster = Cluster(directory, Settings(quorum.urls, more=more), "a")
        node = cluster.nodes["a"]
        try:
            node.start()
            assert "health check" in node.reason() or reason in node.reason()
            until(lambda: reason in node.reason(), "the status shows the reason")
            assert node.stop() == 0  # the log is complete only now
            assert "this node leads" not in node.log()
        finally:
            cluster.__exit__()


def test_status_shows_each_reason_when_all_nodes_are_unhealthy(
    quorum: LocalRedisServers,
) -> None:
    """An operator sees that the quorum is not the cause, and what to repair on each node."""
    command = ["/bin/sh", "-c", 'echo "the array of $LEADER_NODE is gone"; exit 3']
    with cluster_with_health_check(quorum, f"command = {json.dumps(command)}") as cluster:
        node = cluster.nodes["a"]
        until(lambda: [e["fit"] for e in node.status()["nodes"]] == [False, False], "both are known unfit")
        until(lambda: all("gone" in e["reason"] for e in node.status()["nodes"]), "both reasons are shown")
        # the record of a node that an earlier test has killed counts for up to one lease
        until(lambda: (answer := node.leadership()) and not answer.holder, "nobody leads")
        shown = subprocess.run(
            node.command("status"),
            env=node.base_environment() | {"LEADER_SOCKET": str(node.socket), "COLUMNS": "200"},
            capture_output=True,
            text=True,
            check=False,
        ).stdout
        assert "nobody leads default" in shown
        for name in cluster.nodes:
            row = next(line for line in shown.splitlines() if line.startswith(f"{name} "))
            assert " unfit " in row
            assert row.endswith(f"  the health check /bin/sh exited with 3: the array of {name} is gone")


def test_node_leads_only_while_its_required_process_runs(quorum: LocalRedisServers, tmp_path: Path) -> None:
    """The process is found by name."""
    program = tmp_path / "leader-payload"
    program.symlink_to("/bin/sleep")
    with cluster_with_health_check(quorum, 'required_processes = ["leader-payload"]', names="a") as cluster:
        node = cluster.nodes["a"]
        until(
            lambda: "no process is called leader-payload" in node.reason(), "the missing process is reported"
        )
        with running([program, "600"]) as process:
            cluster.wait_for_leader()
            process.kill()
        until(
            lambda: "no process is called leader-payload" in node.reason(),
            "the missing process is reported again",
        )


@pytest.mark.parametrize("end", [Node.stop, Node.kill])
def test_running_health_check_is_killed_when_the_agent_exits(
    quorum: LocalRedisServers, tmp_path: Path, end: Callable[[Node], object]
) -> None:
    """This holds for SIGTERM, which does not wait for the check, and for SIGKILL."""
    note = tmp_path / "pid"
    command = ["/bin/sh", "-c", f'trap "" TERM; echo $$ >{note}; exec sleep 600']
    with short_directory() as directory:
        more = f'[fitness]\ntimeout = "10m"\ncommand = {json.dumps(command)}'
        cluster = Cluster(directory, Settings(quorum.urls, more=more), "a")
        node = cluster.nodes["a"]
        try:
            node.start()
            pid = until(lambda: note.exists() and int(note.read_text() or 0), "the check runs")
            end(node)
            until(lambda: not Path(f"/proc/{pid}").exists(), "the check has exited")
        finally:
            cluster.__exit__()
