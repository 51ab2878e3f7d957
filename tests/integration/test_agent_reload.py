"""SIGHUP: the process takes its own place, with the term kept and every client answered."""

import os
import signal
import sys
import sysconfig
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.agents import Cluster, Node, Settings, quorum_of, term_of
from tests.support.crowd import PollingClients
from tests.support.lone import standalone_node
from tests.support.polling import WAIT_TIMEOUT_S, until

pytestmark = pytest.mark.xdist_group("agent-reload")


def begin_reload(node: Node) -> None:
    """Send SIGHUP, and wait until the old process has stopped serving."""
    count = node.log().count("agent re-executes")
    node.signal(signal.SIGHUP)
    until(lambda: node.log().count("agent re-executes") > count, "the agent re-executes")


def test_a_reload_keeps_the_term_and_never_refuses_a_client(cluster: Cluster) -> None:
    """The process takes its own place: the same pid and term, and all who ask meanwhile are told yes."""
    leader = cluster.settle()
    pid, term = leader.pid, term_of(leader)
    log_start = len(leader.log())
    with cluster.alone(leader), PollingClients(leader) as crowd:
        for _ in range(3):
            leader.reload()
            until(leader.leads, f"{leader} leads again")
    assert crowd.failures == []
    assert set(crowd.answers) == {True}
    assert cluster.settle() is leader
    assert (leader.pid, term_of(leader)) == (pid, term)
    assert "this node no longer leads" not in leader.log()[log_start:]


def test_is_leader_during_a_reload_is_0(cluster: Cluster) -> None:
    """The command that crontabs call waits until the new process knows that it goes on leading."""
    leader = cluster.settle()
    starts = leader.log().count("agent starts")
    codes = []
    with cluster.alone(leader), PollingClients(leader):
        leader.signal(signal.SIGHUP)
        while leader.log().count("agent starts") == starts:
            codes.append(leader.run("is-leader", "--timeout", f"{WAIT_TIMEOUT_S:g}s").code)
        codes.append(leader.run("is-leader", "--timeout", f"{WAIT_TIMEOUT_S:g}s").code)
    assert set(codes) == {0}


def test_a_tick_in_the_moment_of_a_reload_is_started(cluster: Cluster) -> None:
    """Even by a call that has no patience: whether this node leads is not known before it has resumed."""
    leader = cluster.settle()
    with cluster.alone(leader):
        begin_reload(leader)
        ended = leader.run("once", "reload", "--wait", "0s", "--", "true")
    assert (ended.code, ended.complaint) == (0, "")


def test_the_first_answer_after_a_crash_is_the_true_one(cluster: Cluster) -> None:
    """An agent that is started again within its lease goes on leading, and does not deny it before."""
    leader = cluster.settle()
    term = term_of(leader)
    with cluster.alone(leader):
        leader.kill()
        leader.start(wait=False)
        answer = until(lambda: leader.leadership(timeout_s=WAIT_TIMEOUT_S), f"{leader} answers")
    assert (answer.leader, answer.term) == (True, term)


def test_a_reload_takes_up_what_the_file_says_now(cluster: Cluster) -> None:
    """A new election is there, and the old one goes on with its term."""
    leader = cluster.settle()
    term = term_of(leader)
    leader.configure(replace(cluster.settings, elections={"default": 100, "reports": 50}))
    try:
        with cluster.alone(leader):
            leader.reload()
            until(lambda: leader.leads("reports"), f"{leader} leads the new election")
            until(leader.leads, f"{leader} leads the old one")
        assert term_of(leader) == term
    finally:
        leader.configure(cluster.settings)
        leader.reload()
    assert leader.run("is-leader", "reports").code == 2


def test_a_reload_of_a_broken_configuration_changes_nothing(cluster: Cluster) -> None:
    """The agent says what is wrong with the file, and goes on with what it had."""
    leader = cluster.settle()
    pid, term = leader.pid, term_of(leader)
    leader.configure(replace(cluster.settings, lease="soon"))
    try:
        leader.signal(signal.SIGHUP)
        until(
            lambda: "not reloaded, the agent keeps its old configuration" in leader.log(), "the log says so"
        )
    finally:
        leader.configure(cluster.settings)
    assert any("not reloaded" in line and "quorum.lease" in line for line in leader.log().splitlines())
    assert leader.leads()
    assert (leader.pid, term_of(leader)) == (pid, term)


def test_two_reloads_at_once_do_not_end_the_agent() -> None:
    """A second SIGHUP that comes while the process takes its own place is no signal to end."""
    with quorum_of(1) as quorum, standalone_node(Settings(quorum.urls)) as node:
        node.start()
        until(node.leads, "it leads")
        term = term_of(node)
        begin_reload(node)
        node.signal(signal.SIGHUP)
        until(lambda: node.log().count("agent starts") == 3, "both were carried out")
        until(node.leads, "it leads on")
        assert term_of(node) == term


def test_a_stop_that_comes_during_a_reload_is_carried_out(cluster: Cluster) -> None:
    """SIGTERM while the process takes its own place waits for the new process, which hands over."""
    leader = cluster.settle()
    begin_reload(leader)
    assert leader.stop() == 0
    cluster.wait_for_leader(other_than=leader)


def test_a_reload_that_is_asked_for_while_the_agent_starts_is_carried_out(cluster: Cluster) -> None:
    """A SIGHUP between the first look at the file and the first answer: the file is read once more."""
    with cluster.added("d") as node:
        text, changed = node.config.read_text(), node.directory / "changed"
        changed.write_text(text)
        node.config.unlink()
        os.mkfifo(node.config)
        node.start(wait=False)
        with node.config.open("w") as pipe:  # returns when the agent reads
            changed.replace(node.config)
            node.signal(signal.SIGHUP)
            pipe.write(text)
        until(lambda: node.answers() and node.log().count("agent starts") == 2, "it was carried out")


def test_an_agent_whose_program_is_gone_says_how_to_go_on(cluster: Cluster, tmp_path: Path) -> None:
    """As when the interpreter is replaced while it runs: it ends, and what it held may be resumed."""
    node = cluster.settle()
    assert node.stop() == 0
    python = tmp_path / "python"
    python.symlink_to(sys.executable)
    command = node.command
    node.command = lambda *words: [str(python), *command(*words)[1:]]
    node.environment["PYTHONPATH"] = sysconfig.get_path("purelib")
    try:
        node.start()
        python.unlink()
        node.signal(signal.SIGHUP)
        assert node.wait() == 1
        assert node.log().splitlines()[-1] == (
            f"leader: the agent cannot restart itself, {python} does not start (No such file or "
            "directory): install it again and start the agent, which resumes its leadership"
        )
    finally:
        del node.environment["PYTHONPATH"]
        node.command = command
