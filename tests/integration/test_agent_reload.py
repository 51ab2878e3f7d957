"""On SIGHUP the agent re-executes itself, keeps its term and answers every client."""

import os
import signal
import sys
import sysconfig
from dataclasses import replace
from pathlib import Path

import pytest

from tests.integration.long_leases import ENDLESS_LEASE_S, long_lease_cluster
from tests.support.agents import Cluster, Node, term_of
from tests.support.crowd import PollingClients
from tests.support.polling import WAIT_TIMEOUT_S, until


def begin_reload(node: Node) -> None:
    """Send SIGHUP, and wait until the old process has stopped serving."""
    count = node.log().count("agent re-executes")
    node.signal(signal.SIGHUP)
    until(lambda: node.log().count("agent re-executes") > count, "the agent re-executes")


def test_reload_keeps_pid_and_term_and_answers_every_client(endless_lease: Cluster) -> None:
    """Clients that ask during the reload all learn that the node leads."""
    leader = endless_lease.wait_for_leader()
    pid, term = leader.pid, term_of(leader)
    log_start = len(leader.log())
    with PollingClients(leader) as crowd:
        for _ in range(3):
            leader.reload()
            until(leader.leads, f"{leader} leads again")
    assert crowd.failures == []
    assert set(crowd.answers) == {True}
    assert (leader.pid, term_of(leader)) == (pid, term)
    assert "this node no longer leads" not in leader.log()[log_start:]


def test_is_leader_exits_0_during_a_reload(endless_lease: Cluster) -> None:
    """The command waits until the new process has resumed the leadership."""
    leader = endless_lease.wait_for_leader()
    leader.wait_for_log("agent starts")
    starts = leader.log().count("agent starts")
    codes = []
    with PollingClients(leader):
        leader.signal(signal.SIGHUP)
        while leader.log().count("agent starts") == starts:
            codes.append(leader.query("is-leader", "--timeout", f"{WAIT_TIMEOUT_S:g}s").code)
        codes.append(leader.query("is-leader", "--timeout", f"{WAIT_TIMEOUT_S:g}s").code)
    assert set(codes) == {0}


@pytest.mark.stage("timing")
def test_once_runs_its_job_during_a_reload(endless_lease: Cluster) -> None:
    """Even `--wait 0s` waits until the new process knows whether it leads."""
    leader = endless_lease.wait_for_leader()
    begin_reload(leader)
    ended = leader.run("once", "reload", "--wait", "0s", "--", "true")
    assert (ended.code, ended.stderr) == (0, "")


def test_first_response_after_crash_reports_the_resumed_leadership(endless_lease: Cluster) -> None:
    """The restarted agent does not deny its leadership while it is still resuming."""
    leader = endless_lease.wait_for_leader()
    term = term_of(leader)
    leader.kill()
    leader.start(wait=False)
    answer = until(lambda: leader.leadership(timeout_s=WAIT_TIMEOUT_S), f"{leader} answers")
    assert (answer.leader, answer.term) == (True, term)
    leader.wait_for_log("resumed=True")


def test_reload_with_invalid_configuration_is_rejected(endless_lease: Cluster) -> None:
    """The agent logs the error, and keeps its configuration and term."""
    leader = endless_lease.wait_for_leader()
    pid, term = leader.pid, term_of(leader)
    leader.configure(replace(endless_lease.settings, lease="soon"))
    leader.signal(signal.SIGHUP)
    leader.wait_for_log("not reloaded, the agent keeps its old configuration")
    assert any("not reloaded" in line and "quorum.lease" in line for line in leader.log().splitlines())
    assert leader.leads()
    assert (leader.pid, term_of(leader)) == (pid, term)


def test_sighup_during_a_reload_causes_a_second_reload() -> None:
    """The signal must not kill the new process before it has installed its handlers."""
    with long_lease_cluster("a", ENDLESS_LEASE_S) as cluster:
        node = cluster.wait_for_leader()
        term = term_of(node)
        begin_reload(node)
        node.signal(signal.SIGHUP)
        until(lambda: node.log().count("agent starts") == 3, "both reloads are done")
        until(node.leads, "the node still leads")
        assert term_of(node) == term


def test_sigterm_during_a_reload_stops_the_new_process(long_lease: Cluster) -> None:
    """The signal stays pending, and the new process hands over."""
    leader = long_lease.wait_for_leader()
    begin_reload(leader)
    assert leader.stop() == 0
    long_lease.wait_for_leader(other_than=leader)


def test_sighup_during_startup_causes_a_reload(endless_lease: Cluster) -> None:
    """The signal arrives while the agent first reads its configuration."""
    with endless_lease.added("d") as node:
        text, changed = node.config.read_text(), node.directory / "changed"
        changed.write_text(text)
        node.config.unlink()
        os.mkfifo(node.config)
        node.start(wait=False)
        with node.config.open("w") as pipe:  # returns when the agent reads
            changed.replace(node.config)
            node.signal(signal.SIGHUP)
            pipe.write(text)
        until(lambda: node.answers() and node.log().count("agent starts") == 2, "the reload is done")


def test_reload_without_interpreter_exits_1_with_a_remedy(endless_lease: Cluster, tmp_path: Path) -> None:
    """This happens if Python is replaced while the agent runs. The leadership remains resumable."""
    node = endless_lease.wait_for_leader()
    assert node.stop() == 0
    python = tmp_path / "python"
    python.symlink_to(sys.executable)
    node.program = (str(python), "-m", "leader")
    node.environment["PYTHONPATH"] = sysconfig.get_path("purelib")
    node.start()
    python.unlink()
    node.signal(signal.SIGHUP)
    assert node.wait() == 1
    error = node.log().splitlines()[-1]
    assert f"{python} does not start (No such file or directory)" in error
    assert "install it again" in error
