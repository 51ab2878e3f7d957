"""`leader top` in a real terminal, with real keys, against real agents."""

import os
import pty
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from leader.display.top.app import OFFLINE_MESSAGE
from tests.e2e.released import shared_release
from tests.e2e.terminal import Terminal, on_terminal
from tests.e2e.timeouts import STABLE_LEASE
from tests.e2e.tmux import Screen, top_of
from tests.integration.long_leases import long_lease_cluster
from tests.support.agents import CLUSTER, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.logged_jobs import LOG_OUTPUT, finish_job, guarded_job
from tests.support.polling import until

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("agents"), pytest.mark.needs("tmux")]


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run two agents on three servers."""
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, STABLE_LEASE), "ab", quorum) as cluster,
    ):
        yield cluster


def row(screen: Screen) -> list[str]:
    """Return the words in the header's line on the leader."""
    return next((line.split() for line in screen.text().splitlines() if line.startswith("leader ")), [""] * 3)


def wait_until_leader_is_shown(screen: Screen, leader: Node) -> None:
    """Wait until the election's row names this leader."""
    until(lambda: row(screen)[1] == leader.name, "top names the new leader")


def test_step_down_key_hands_over_and_shows_new_leader_without_polling(cluster: Cluster) -> None:
    """It asks for confirmation first."""
    leader = cluster.settle()
    with top_of(leader, cluster.directory, polls=False) as screen:
        screen.shows("ELECTION", f"leader     {leader.name} ")
        screen.press("d")
        screen.shows("y: confirm")
        screen.press("y")
        wait_until_leader_is_shown(screen, cluster.wait_for_leader(other_than=leader))


def test_top_follows_failover_agent_restart_and_resize(cluster: Cluster) -> None:
    """It keeps the last state on screen while its agent is down. Ctrl-C exits with 0."""
    leader = cluster.settle()
    (other,) = cluster.others(leader)
    with top_of(other, cluster.directory, polls=False) as screen:
        screen.shows("ELECTION", f"leader     {leader.name} ", "NODE")
        leader.kill()
        wait_until_leader_is_shown(screen, cluster.wait_for_leader(other_than=leader))
        screen.tmux("resize-window", "-x", "120", "-y", "40")
        screen.press("1")
        screen.shows("1 Elections", "THIS NODE IS")
        screen.press("0")
        # The third vote may arrive after the take-over, and no event announces it.
        screen.shows("of 3, 2 needed", f"{other.name} took over", f"{leader.name} stopped leading")
        other.kill()
        screen.shows(OFFLINE_MESSAGE, "default")
        other.start()
        until(lambda: OFFLINE_MESSAGE not in screen.text() and "default" in screen.text(), "top reconnects")
        screen.press("C-c")
        screen.shows("ended with 0")


def test_top_shows_a_vote_that_arrives_after_the_take_over(cluster: Cluster) -> None:
    """The dead leader's last renewal reached one server late, so that its record there expires later (R1)."""
    leader = cluster.settle()
    (other,) = cluster.others(leader)
    with top_of(other, cluster.directory) as screen:
        screen.tmux("resize-window", "-x", "120", "-y", "40")
        screen.shows(f"{leader.name} has led for", "3 of 3, 2 needed")
        leader.kill()
        until(lambda: other.votes()[2]["standing_ms"] > 1000, "the record has not been renewed for a while")
        cluster.quorum.execute(2, "HINCRBY", f"leader:{CLUSTER}:election:default", "sequence", "1")
        screen.shows(f"{other.name} has led for", "3 of 3, 2 needed")


def test_no_color_disables_colours_but_keeps_cursor_visible(cluster: Cluster) -> None:
    """The cursor uses reverse video."""
    leader = cluster.settle()
    with top_of(leader, cluster.directory, NO_COLOR="1") as screen:
        screen.shows("ELECTION")
        screen.press("1")
        screen.shows("default", "THIS NODE IS")
        # The table may be drawn before it has the focus, and so without its cursor.
        cursor = re.compile(r"\x1b\[[0-9;]*7m(\x1b\[[0-9;]*m)*default ")
        match = until(lambda: cursor.search(screen.tmux("capture-pane", "-p", "-e")), "the cursor is shown")
        assert "\x1b[32m" not in match.string
        assert "\x1b[38;" not in match.string


def test_top_without_terminal_exits_2_and_suggests_status(cluster: Cluster) -> None:
    """This covers a pipe and a dumb terminal."""
    node = next(iter(cluster.nodes.values()))
    with on_terminal(node.command("top"), {**node.base_environment(), "TERM": "dumb"}) as terminal:
        assert terminal.ends() == 2
    assert "leader status" in terminal.output
    said = node.run("top")
    assert said.code == 2
    assert "leader status" in said.stderr
    assert said.stderr.count("\n") == 1


def test_sigterm_restores_the_terminal(cluster: Cluster) -> None:
    """It leaves the alternate screen, and the cursor and the echo are back."""
    node = cluster.settle()
    with on_terminal(node.command("top"), {**node.base_environment(), "TERM": "xterm"}) as terminal:
        terminal.shows("Election")
        assert not terminal.has_echo()
        drawn = len(terminal.output)
        terminal.process.terminate()
        assert terminal.ends() == 128 + signal.SIGTERM
        assert terminal.has_echo()
    assert ("\x1b[?1049l" in terminal.output[drawn:], "\x1b[?25h" in terminal.output[drawn:]) == (True, True)


def test_top_draws_on_the_terminal_while_standard_error_is_redirected(
    cluster: Cluster, tmp_path: Path
) -> None:
    """The file gets nothing."""
    node, errors = cluster.settle(), tmp_path / "errors"
    command = ["sh", "-c", f"exec {shlex.join(node.command('top'))} 2>{errors}"]
    with on_terminal(command, {**node.base_environment(), "TERM": "xterm"}) as terminal:
        terminal.shows("Election")
        terminal.press(b"q")
        assert terminal.ends() == 0
    assert errors.read_text() == ""


@pytest.mark.needs("git")
def test_top_shows_the_verdict_of_the_previous_releases_agent_and_asks_for_a_restart(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """That agent sends no sections, so the jobs and the history appear only after its reload."""
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, STABLE_LEASE), "") as cluster,
    ):
        node = cluster.add("old")
        current, node.program = node.program, shared_release(tmp_path_factory).command
        node.start()
        until(node.leads, "the agent leads")
        node.program = current
        with top_of(node, directory) as screen:
            screen.tmux("resize-window", "-x", "140", "-y", "40")
            screen.shows("cluster test has", "old has led for", "votes for old", "older version: restart it")


def test_two_keys_on_a_follower_show_the_live_output_of_the_leaders_run() -> None:
    """The job is `cat`, so the test decides when it prints and when it ends."""
    with long_lease_cluster("ab", lease_s=10, more=LOG_OUTPUT) as cluster:
        leader, follower = cluster.nodes.values()
        with (
            guarded_job(leader, "import", "echo first; cat; exit 4") as guard,
            top_of(follower, cluster.directory, TZ="IST-5:30") as screen,
        ):
            screen.shows("import", "running", "IST")
            screen.press("Enter", "Enter")
            screen.shows("import is running on a", "first")
            guard.stdin.write("second\x1b[2J\n")
            screen.shows("first\nsecond\\x1b[2J")
            assert finish_job(guard, "third").code == 4
            screen.shows("import failed on a with exit code 4", "third")
            screen.press("Escape")
            screen.shows("STARTED", "IST  failed")
            screen.press("Escape")
            screen.shows("RECENT", "exit 4")
            screen.press("R")
            screen.shows("cannot start it here")
            screen.press("p")
            screen.shows("y: confirm")
            assert follower.status()["pause"] is None


def test_top_exits_when_its_terminal_closes_without_sighup(tmp_path: Path) -> None:
    """As under `su -c`, it is in a session without a controlling terminal."""
    ours, theirs = pty.openpty()
    command = [sys.executable, "-m", "leader", "top", f"--socket={tmp_path}/none"]
    with subprocess.Popen(
        command, stdin=theirs, stdout=theirs, stderr=theirs, env={"TERM": "xterm"}, start_new_session=True
    ) as top:
        os.close(theirs)
        try:
            with os.fdopen(ours):
                Terminal(ours, top).shows("agent")
                assert top.poll() is None
            until(lambda: top.poll() is not None, "top exits")
        finally:
            top.kill()
