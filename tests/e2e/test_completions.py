"""Completion in real bash, zsh and fish: commands, options, files and names from the agent."""

import os
import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from leader.api.job_control import fetch_annotations
from leader.guards.crontab_shell import current_user
from leader.manual.__main__ import main
from leader.model.gap import DEFAULT_GAP_MS
from tests.e2e.terminal import Terminal, on_terminal
from tests.e2e.timeouts import STABLE_LEASE
from tests.support.agents import Cluster, Node, Settings, quorum_of, short_directory
from tests.support.inventories import CrontabTree
from tests.support.job_api import run_job
from tests.support.polling import until

pytestmark = [
    pytest.mark.stage("timing"),
    pytest.mark.xdist_group("completions"),
    pytest.mark.needs("zsh", "fish"),
]

BIN = Path(sys.executable).parent
CRONTAB = """LEADER_SOCKET={socket}
SHELL={bin}/leader-once
@yearly {user} php artisan dump:shop
@yearly {user} php artisan dump:blog
"""
"""Its jobs have the short names `artisan-dump-shop` and `artisan-dump-blog`."""
PROMPT = "ready>"
SHELLS = {
    "bash": (
        ["--norc"],
        "source {directory}/leader.bash",
        """show() { printf '\\n<%s>\\n' "$READLINE_LINE"; READLINE_LINE=; }; bind -x '"\\C-t": show'""",
    ),
    "zsh": (
        ["-f"],
        "fpath=({directory} $fpath); autoload -Uz compinit && compinit -u -D",
        """show() { printf '\\n<%s>\\n' "$BUFFER"; BUFFER= }; zle -N show; bindkey '^T' show""",
    ),
    "fish": (
        ["--no-config"],
        "source {directory}/leader.fish; function fish_prompt; echo $PS1; end",
        """bind \\ct 'printf "\\n<%s>\\n" (commandline); commandline ""'""",
    ),
}
"""Each shell's options, how it loads its script, and how Ctrl-T prints and clears the typed line."""


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Generate the completion scripts, and return their directory."""
    written = tmp_path_factory.mktemp("completions")
    main(["completions", str(written)])
    return written


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    """Run the node `web-1` with three elections."""
    elections = {"default": 100, "reports": 100, "roll-up": 100}
    with quorum_of(1) as quorum, short_directory() as directory:
        with Cluster(directory, Settings(quorum.urls, STABLE_LEASE, elections=elections), "") as cluster:
            found = cluster.add("web-1")
            tree = CrontabTree(directory / "root")
            tree.write(CRONTAB.format(socket=found.socket, bin=BIN, user=current_user()))
            found.environment["LEADER_CRON_ROOT"] = str(tree.root)
            found.start()
            until(lambda: found.status()["nodes"], "the node has registered")
            until(found.leads, "the node leads")
            # Without a gap the call would not wait, and one Redis timeout would fail it.
            assert run_job(found, "nightly", gap_ms=DEFAULT_GAP_MS) == "yours"
            until(lambda: len(fetch_annotations(found.client()).short_names) == 2, "the crontab is scanned")
            yield found


@pytest.fixture(scope="module", params=SHELLS)
def shell(
    request: pytest.FixtureRequest, directory: Path, node: Node, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Terminal]:
    """Run an interactive shell that finds this checkout's command and the agent, beside `report.toml`."""
    options, load, bind = SHELLS[request.param]
    home = tmp_path_factory.mktemp("home")
    (home / "report.toml").touch()
    environment = {
        "HOME": str(home),
        "PS1": PROMPT,
        "TERM": "xterm",
        "LC_ALL": "C.UTF-8",
        "PATH": f"{BIN}:{os.environ['PATH']}",
        "LEADER_SOCKET": str(node.socket),
    }
    with on_terminal([shutil.which(request.param) or "", *options], environment, (200, 30)) as terminal:
        run(terminal, f"cd; {load.format(directory=directory)}; {bind}")
        yield terminal


def run(shell: Terminal, command: str) -> None:
    """Run a command, and wait until the shell's line editor is back."""
    shell.output = ""
    shell.press(f"{command}; printf '%s-%s' has ended\n".encode())
    until(lambda: PROMPT in shell.read().partition("has-ended")[2], "the prompt is shown")


def complete(shell: Terminal, typed: str) -> str:
    """Type a line and Tab, and return what the line has become."""
    shell.output = ""
    shell.press(f"{typed}\t\x14".encode())
    return until(lambda: re.search(r"\n<(.*?) ?>", shell.read()), "the line is printed")[1]


@pytest.mark.parametrize(
    ("typed", "rest"),
    [
        ("leader he", "alth"),
        ("leader config ini", "t"),
        ("leader job run --ss", "h"),
        ("leader once x --overlap sk", "ip"),
        ("leader once x --overlap=sk", "ip"),
        ("leader pause --reason 'a b' --dr", "ain"),
        ("leader status rep", "orts"),
        ("leader forget ", "web-1"),
        ("leader job logs ni", "ghtly"),
        ("leader job logs art", "isan-dump-"),
        ("leader job logs artisan-dump-b", "log"),
        ("leader agent --config rep", "ort.toml"),
        ("leader agent --config=rep", "ort.toml"),
        ("leader doctor rep", "ort.toml"),
        ("leader run reports -- mkdi", "r"),
        ("leader once job --gap 30s -- cat rep", "ort.toml"),
    ],
)
def test_tab_completes_the_word(shell: Terminal, typed: str, rest: str) -> None:
    """These are commands, options, their values, names from the agent, files, and a wrapped command."""
    # The agent has 500 ms, and no names are offered after that.
    until(lambda: complete(shell, typed) == typed + rest, f"{typed!r} is completed with {rest!r}")


def test_completion_without_agent_omits_names_and_prints_no_error(shell: Terminal, node: Node) -> None:
    """An error would garble the line that is being typed."""
    run(shell, "export LEADER_SOCKET=$HOME/none.sock")
    try:
        assert complete(shell, "leader status --j") == "leader status --json"
        assert complete(shell, "leader status def") == "leader status def"
        assert "none.sock" not in shell.output
    finally:
        run(shell, f"export LEADER_SOCKET={node.socket}")
