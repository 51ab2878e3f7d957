"""The agent as PID 1 of a container."""

import signal
import subprocess

import psutil
import pytest

from leader.api.alive import is_alive
from tests.support.agents import Cluster, Node
from tests.support.polling import until

CONTAINER = ("unshare", "--pid", "--fork", "--mount-proc", "--kill-child")
pytestmark = [
    pytest.mark.stage("timing"),
    pytest.mark.needs("root", "unshare", "nsenter"),
    pytest.mark.xdist_group("agent-process"),
]


def pid_1_of(node: Node) -> psutil.Process:
    """Return the container's first process."""
    (first,) = until(psutil.Process(node.pid).children, "the container has a process")
    return first


def test_agent_as_pid_1_reaps_orphans_and_forwards_signals(cluster: Cluster) -> None:
    """An orphaned job leaves no zombie, and reload and stop work as usual."""
    with cluster.added("contained") as node:
        node.command_prefix = CONTAINER
        node.start()
        first = pid_1_of(node)
        (agent,) = first.children()
        inside = ["nsenter", "--target", str(first.pid), "--pid", "--mount", "sh", "-c", "sleep 600 &"]
        subprocess.run(inside, check=True)
        (orphan,) = until(
            lambda: [one for one in first.children() if one != agent], "PID 1 has adopted the orphan"
        )
        orphan.kill()
        until(lambda: not psutil.pid_exists(orphan.pid), "the orphan is reaped")
        first.send_signal(signal.SIGHUP)
        node.wait_for_log("agent re-executes")
        until(node.answers, "the agent responds again")
        assert is_alive(str(node.socket))
        first.send_signal(signal.SIGTERM)
        assert node.wait() == 0
        assert "agent stopped" in node.log()
        assert not is_alive(str(node.socket))
