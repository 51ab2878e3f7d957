"""`leader top` in a real terminal, with real keys, against real agents."""

import re
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from uuid import uuid4

import pytest

from leader.tui.top.app import OFFLINE_MESSAGE
from tests.e2e.terminal import on_terminal
from tests.e2e.timeouts import STABLE_LEASE
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.polling import until
from tests.support.processes import run

pytestmark = [pytest.mark.xdist_group("agents"), pytest.mark.needs("tmux")]

WITHOUT_POLLING = """
from leader.__main__ import main
from leader.tui.top import following
assert following.REFRESH_S
following.REFRESH_S = 3600
main()
"""
"""`leader` without top's periodic status request, so that only an event can update the screen."""


class Screen:
    """A terminal of a private tmux server."""

    def __init__(self, name: str, environment: dict[str, str]) -> None:
        self._name, self._environment = name, environment

    def tmux(self, *words: str) -> str:
        """Run a tmux command, and return its output."""
        command = ["tmux", "-L", self._name, "-f", "/dev/null", *words]
        return run(command, self._environment).output

    def press(self, *keys: str) -> None:
        """Send keystrokes."""
        self.tmux("send-keys", *keys)

    def text(self) -> str:
        """Return the screen's text."""
        return self.tmux("capture-pane", "-p")

    def shows(self, *texts: str) -> str:
        """Wait until the screen contains all these texts, and return its text."""
        try:
            until(lambda: all(text in self.text() for text in texts), f"top shows {texts}")
        except AssertionError as error:
            raise AssertionError(f"{error}; the screen has:\n{self.text()}") from None
        return self.text()


@contextmanager
def top_of(node: Node, directory: Path, *, polls: bool = True, **more: str) -> Iterator[Screen]:
    """Run top for this node in 60 columns and 15 lines. Unless it `polls`, only events update it."""
    environment = {
        **node.base_environment(),
        "PATH": "/usr/bin:/bin",
        "TERM": "xterm-256color",
        "LC_ALL": "C.UTF-8",
    }
    screen = Screen(f"leader-{uuid4().hex[:12]}", {**environment, "TMUX_TMPDIR": str(directory), **more})
    top = node.command("top") if polls else [sys.executable, "-c", WITHOUT_POLLING, "top"]
    command = f"{shlex.join(top)}; echo ended with $?; read -r _"
    screen.tmux("new-session", "-d", "-x", "60", "-y", "15", "sh", "-c", command)
    try:
        yield screen
    finally:
        screen.tmux("kill-server")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Run two agents on three servers."""
    with (
        quorum_of(3) as quorum,
        short_directory() as directory,
        Cluster(directory, Settings(quorum.urls, STABLE_LEASE), "ab") as cluster,
    ):
        yield cluster


def row(screen: Screen) -> list[str]:
    """Return the words in the election's row."""
    return next(
        (line.split() for line in screen.text().splitlines() if line.startswith("default ")), [""] * 3
    )


def wait_until_leader_is_shown(screen: Screen, leader: Node) -> None:
    """Wait until the election's row names this leader."""
    until(lambda: row(screen)[1] == leader.name, "top names the new leader")


def test_step_down_key_hands_over_and_shows_new_leader_without_polling(cluster: Cluster) -> None:
    """It asks for confirmation first."""
    leader = cluster.settle()
    with top_of(leader, cluster.directory, polls=False) as screen:
        screen.shows("ELECTIONS", f"default  {leader.name} ")
        screen.press("d")
        screen.shows("y: confirm")
        screen.press("y")
        wait_until_leader_is_shown(screen, cluster.wait_for_leader(other_than=leader))


def test_top_follows_failover_agent_restart_and_resize(cluster: Cluster) -> None:
    """It keeps the last state on screen while its agent is down. Ctrl-C exits with 0."""
    leader = cluster.settle()
    (other,) = cluster.others(leader)
    with top_of(other, cluster.directory, polls=False) as screen:
        screen.shows("ELECTIONS", f"default  {leader.name} ", "RECENT EVENTS")
        leader.kill()
        wait_until_leader_is_shown(screen, cluster.wait_for_leader(other_than=leader))
        screen.tmux("resize-window", "-x", "120", "-y", "40")
        screen.shows(f"{leader.name} lost it, {other.name} leads")
        screen.press("1")
        screen.shows("UTC", "gained", "WHY IT DOES NOT LEAD")
        other.kill()
        screen.shows(OFFLINE_MESSAGE, "default")
        other.start()
        until(lambda: OFFLINE_MESSAGE not in screen.text() and "default" in screen.text(), "top reconnects")
        screen.press("C-c")
        screen.shows("ended with 0")


def test_no_color_disables_colours_but_keeps_cursor_visible(cluster: Cluster) -> None:
    """The cursor uses reverse video."""
    leader = cluster.settle()
    with top_of(leader, cluster.directory, NO_COLOR="1") as screen:
        screen.shows("ELECTIONS")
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
