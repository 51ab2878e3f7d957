"""Health checks that need real processes: slow and hung commands, and required processes."""

import json
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.agents import Cluster, Node, Settings, short_directory
from tests.support.polling import until
from tests.support.processes import running
from tests.support.redis_servers import RedisServers

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("fitness")]


@contextmanager
def cluster_with_health_check(quorum: RedisServers, fitness: str, timeout: str = "5s") -> Iterator[Cluster]:
    """Start node a with these `[fitness]` settings, without waiting for a leader."""
    more = f'[fitness]\ninterval = "100ms"\ntimeout = "{timeout}"\nrise = 2\nfall = 2\n{fitness}'
    with short_directory() as directory, Cluster(directory, Settings(quorum.urls, more=more), "") as cluster:
        cluster.add("a").start()
        yield cluster


def test_leader_keeps_its_term_while_first_check_after_reload_is_pending(quorum: RedisServers) -> None:
    """A pending check is no reason to hand over."""
    with cluster_with_health_check(quorum, 'command = ["/bin/sleep", "2"]\n') as cluster:
        leader = cluster.wait_for_leader()
        before = leader.leadership()
        leader.signal(signal.SIGHUP)
        until(lambda: leader.log().count("resumed the leadership") == 1, "the leadership is resumed")
        after = until(leader.leadership, "the agent responds")
        assert before
        assert (after.leader, after.term) == (True, before.term)
        assert "no longer leads" not in leader.log()


def test_node_whose_check_times_out_does_not_lead(quorum: RedisServers) -> None:
    """The command hangs."""
    with cluster_with_health_check(quorum, 'command = ["/bin/sleep", "60"]', timeout="500ms") as cluster:
        node = cluster.nodes["a"]
        until(lambda: "/bin/sleep timed out" in node.reason(), "the status shows the reason")
        assert node.stop() == 0  # the log is complete only now
        assert "this node leads" not in node.log()


def test_node_leads_only_while_its_required_process_runs(quorum: RedisServers, tmp_path: Path) -> None:
    """The process is found by name."""
    program = tmp_path / "leader-payload"
    program.symlink_to("/bin/sleep")
    with cluster_with_health_check(quorum, 'required_processes = ["leader-payload"]') as cluster:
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
    quorum: RedisServers, tmp_path: Path, end: Callable[[Node], object]
) -> None:
    """This holds for SIGTERM, which does not wait for the check, and for SIGKILL."""
    note = tmp_path / "pid"
    command = ["/bin/sh", "-c", f'trap "" TERM; echo $$ >{note}; exec sleep 600']
    with cluster_with_health_check(quorum, f"command = {json.dumps(command)}", timeout="10m") as cluster:
        pid = until(lambda: note.exists() and int(note.read_text() or 0), "the check runs")
        end(cluster.nodes["a"])
        until(lambda: not Path(f"/proc/{pid}").exists(), "the check has exited")
