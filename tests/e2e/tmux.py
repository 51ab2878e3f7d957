"""`leader top` on a terminal of a private tmux server."""

import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from uuid import uuid4

from tests.support.agents import Node
from tests.support.polling import until
from tests.support.processes import run

WITHOUT_POLLING = """
from leader.__main__ import main
from leader.display.top import following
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
