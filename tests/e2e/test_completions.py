"""Completion in real bash, zsh and fish: commands, options, files and names from the agent."""

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from leader.manual.__main__ import main
from leader.model.gap import DEFAULT_GAP_MS
from tests.e2e.terminal import on_terminal
from tests.e2e.timeouts import STABLE_LEASE
from tests.support.agents import PROJECT, Cluster, Node, Settings, quorum_of, short_directory
from tests.support.job_api import run_job
from tests.support.polling import until

pytestmark = [pytest.mark.xdist_group("completions"), pytest.mark.needs("zsh", "fish")]

Complete = Callable[[str], set[str]]
BASH = """
source {file}
COMP_WORDS=({words}) COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)) COMP_LINE={line}
_leader leader "${{COMP_WORDS[-1]}}" "${{COMP_WORDS[-2]}}"
printf '%s\\n' "${{COMPREPLY[@]}}"
"""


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
            found.start()
            until(lambda: found.status()["nodes"], "the node has registered")
            until(found.leads, "the node leads")
            # Without a gap the call would not wait, and one Redis timeout would fail it.
            assert run_job(found, "nightly", gap_ms=DEFAULT_GAP_MS) == "yours"
            yield found


@pytest.fixture
def environment(node: Node, tmp_path: Path) -> dict[str, str]:
    """Return a shell environment that finds this checkout's command and the agent."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    home = {"HOME": str(tmp_path), "TERM": "xterm", "LC_ALL": "C.UTF-8"}
    return {**home, "PATH": path, "LEADER_SOCKET": str(node.socket)}


def bash(directory: Path, environment: dict[str, str], line: str) -> set[str]:
    """Return bash's completions at the end of a line."""
    words = " ".join(map(shlex.quote, line.split(" ")))
    code = BASH.format(file=directory / "leader.bash", words=words, line=shlex.quote(line))
    return _lines(["bash", "--norc", "-c", code], environment)


def fish(directory: Path, environment: dict[str, str], line: str) -> set[str]:
    """Return fish's completions at the end of a line, without descriptions."""
    code = f"source {directory / 'leader.fish'}; complete -C {shlex.quote(line)}"
    return {offer.partition("\t")[0] for offer in _lines(["fish", "--no-config", "-c", code], environment)}


def _lines(command: list[str], environment: dict[str, str]) -> set[str]:
    done = subprocess.run(
        command, env=environment, cwd=PROJECT, capture_output=True, text=True, timeout=30, check=True
    )
    assert not done.stderr
    return set(done.stdout.split("\n")) - {""}


@pytest.fixture(params=[bash, fish])
def complete(request: pytest.FixtureRequest, directory: Path, environment: dict[str, str]) -> Complete:
    """Return a function that completes a line in bash or fish."""
    return lambda line: set(request.param(directory, environment, line))


@pytest.mark.parametrize(
    ("line", "offers"),
    [
        ("leader st", {"status", "step-down"}),
        ("leader config ", {"check", "show", "set", "unset", "init", "test-alert"}),
        ("leader config set jobs.u", {"jobs.users"}),
        ("leader config init --f", {"--force"}),
        ("leader job run --ss", {"--ssh"}),
        ("leader once report --ov", {"--overlap"}),
        ("leader once report --overlap ", {"allow", "skip", "wait"}),
        ("leader agent --log ", {"text", "json"}),
        ("leader agent --config pyproject.t", {"pyproject.toml"}),
        ("leader status r", {"reports", "roll-up"}),
        ("leader once x --election d", {"default"}),
        ("leader step-down --to w", {"web-1"}),
        ("leader forget ", {"web-1"}),
        ("leader job ", {"logs", "run", "runs", "stop", "disable", "enable", "clear", "catch-up"}),
        ("leader job logs ", {"nightly"}),
        ("leader pause --reason ", set()),
    ],
)
def test_bash_and_fish_offer_exactly_the_valid_completions(
    complete: Complete, line: str, offers: set[str]
) -> None:
    """These are commands, options, option values, files, elections and nodes."""
    # The scripts give the agent 500 ms, and offer no names after that. A wrong offer fails at once.
    assert (until(lambda: complete(line), "there is a completion") if offers else complete(line)) == offers


@pytest.mark.parametrize("line", ["leader run reports -- mkd", "leader once job --gap 30s -- mkd"])
def test_program_name_is_completed_after_double_dash(complete: Complete, line: str) -> None:
    """It is completed like any other command in the shell."""
    assert "mkdir" in complete(line)


def test_completion_without_agent_omits_names_and_prints_no_error(
    complete: Complete, environment: dict[str, str]
) -> None:
    """An error would garble the line that is being typed."""
    environment["LEADER_SOCKET"] = "/nowhere.sock"
    assert complete("leader status r") == set()
    assert complete("leader status --j") == {"--json"}


@pytest.mark.parametrize(
    ("typed", "completed"),
    [
        ("leader he", "leader health"),
        ("leader config ini", "leader config init"),
        ("leader once x --overlap sk", "leader once x --overlap skip"),
        ("leader status rep", "leader status reports"),
        ("leader job logs ni", "leader job logs nightly"),
        ("leader step-down --to w", "leader step-down --to web-1"),
        ("leader agent --config pyproject.t", "leader agent --config pyproject.toml"),
        ("leader run -- mkdi", "leader run -- mkdir"),
    ],
)
def test_zsh_completes_line_on_tab(
    directory: Path, environment: dict[str, str], typed: str, completed: str
) -> None:
    """Ctrl-X is bound to print the completed line."""
    keys = [
        f"fpath=({directory} $fpath)",
        "autoload -Uz compinit && compinit -u -D",
        "show() { print; print -r -- \"<$BUFFER>\"; BUFFER= }; zle -N show; bindkey '^X' show",
        "print ready; PS1='% '",
    ]
    with on_terminal([shutil.which("zsh") or "", "-f"], environment) as terminal:
        for line in keys:
            terminal.press(line.encode() + b"\n")
        terminal.shows("\nready")
        terminal.press(typed.encode() + b"\t\x18")
        terminal.shows(f"<{completed}")
