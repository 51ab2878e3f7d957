"""The man pages are complete, well formed, and contain all of `--help`."""

import ast
import os
import re
import subprocess
from functools import cache
from pathlib import Path

import pytest

from leader.cli.main import COMMANDS
from leader.manual.__main__ import main
from leader.manual.chapter import CHAPTERS, read_chapter
from leader.manual.pages import GUIDE_DIRECTORY
from tests.support.pages import GUIDE
from tests.unit.manual.commands import leaf_commands

PACKAGE = Path(__file__).parents[3] / "leader"
CHAPTER_NAMES = ("leader", "configuration", *COMMANDS)
INTERNAL_VARIABLES = {
    "LEADER_CRON_CALL",
    "LEADER_CRON_DUE_MS",
    "LEADER_CRON_LOG",
    "LEADER_CRON_PID",
    "LEADER_CRON_START_FD",
    "LEADER_INHERITED",
    "LEADER_INHERITED_TCP",
    "LEADER_INHERITED_WATCHDOG",
    "LEADER_TEST_SERVER",
}
"""Variables that users never set: one of our processes passes them to another, or tests use them."""


@pytest.fixture(scope="module")
def directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Write the man pages and return their directory."""
    written = tmp_path_factory.mktemp("man") / "man"
    main(["man", str(written)])
    return written


@cache
def render_page(page: Path) -> str:
    """Return the page as `man` shows it, joined into one line."""
    done = subprocess.run(
        ["man", "--warnings", "-E", "UTF-8", "-l", str(page)],
        capture_output=True,
        text=True,
        check=True,
        env={
            "PATH": os.environ["PATH"],
            "MANWIDTH": "1000",
            "LC_ALL": "C.UTF-8",
            "MANOPT": "--no-hyphenation",
        },
    )
    assert not done.stderr
    return " ".join(done.stdout.split())


def test_every_command_and_config_file_has_man_page(directory: Path) -> None:
    """`man leader-NAME` finds each."""
    names = {f"leader-{name}.1" for name in COMMANDS} | {"leader.1", "leader.toml.5"}
    assert {page.name for page in directory.iterdir()} == names


@pytest.mark.stage("process")  # starts many processes
@pytest.mark.needs("man")
def test_man_page_contains_all_help_text(directory: Path) -> None:
    """This covers each paragraph, option, value, default and argument after troff formatting."""
    for command in leaf_commands():
        page = render_page(directory / f"leader-{command.path[1]}.1")
        for text in (*command.paragraphs, *(option.help for option in command.options)):
            assert " ".join(text.replace("`", "").split()) in page
        for option in command.options:
            assert f"{', '.join(option.names)} {option.metavar}".rstrip() in page
        for argument in command.arguments:
            assert argument.help.replace("`", "") in page


@pytest.mark.needs("mandoc")
def test_man_pages_pass_mandoc_lint(directory: Path) -> None:
    """The missing release date is ignored, since the packager sets it."""
    done = subprocess.run(
        ["mandoc", "-T", "lint", "-W", "warning", *map(str, sorted(directory.iterdir()))],
        capture_output=True,
        text=True,
        check=False,
    )
    assert not [line for line in done.stdout.splitlines() if 'missing date, using "": TH' not in line]


def test_every_environment_variable_is_documented(directory: Path) -> None:
    """They are listed in leader(1)."""
    read = {
        name
        for file in PACKAGE.rglob("*.py")
        if "LEADER_" in (source := file.read_text())
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
        for name in re.findall(r"\bLEADER_[A-Z]+(?:_[A-Z]+)*\b", node.value)
    }
    assert read - INTERNAL_VARIABLES <= set(
        re.findall(r"LEADER_[A-Z_]+", (directory / "leader.1").read_text())
    )


def test_every_man_page_has_a_chapter_that_begins_with_examples() -> None:
    """A chapter without a command would appear nowhere."""
    assert {file.name for file in CHAPTERS.iterdir()} == {f"{name}.md.in" for name in CHAPTER_NAMES}
    assert [name for name in CHAPTER_NAMES if not read_chapter(name).startswith("## Examples\n")] == []


@pytest.mark.stage("process")  # starts many processes
def test_man_page_cross_references_resolve(directory: Path) -> None:
    """Each `leader-NAME(1)` in a chapter, a message, a unit or an example names an existing page."""
    patterns = "leader/**/*.py", "leader/manual/chapters/*", "packaging/[cs]*/*", "examples/**/*"
    files = (file for pattern in patterns for file in PACKAGE.parent.glob(pattern) if file.is_file())
    named = {
        f"{name}.{section}"
        for file in files
        for name, section in re.findall(
            r"\b(leader(?:-[a-z-]+|\.toml))`?\(([15])\)", file.read_text(errors="replace")
        )
    }
    assert "leader-redis.1" in named
    assert named <= {page.name for page in directory.iterdir()}


@pytest.mark.stage("process")  # starts many processes
@pytest.mark.needs("man")
def test_man_page_says_where_a_linked_page_is_installed(directory: Path) -> None:
    """A terminal cannot follow a link, so the reader needs the file's name and its directory."""
    page = render_page(directory / "leader-health.1")
    assert "Probes and monitoring (probes.md)" in page
    assert f"/usr/share/doc/leader/{GUIDE.relative_to(PACKAGE.parent)}" == GUIDE_DIRECTORY
    assert GUIDE_DIRECTORY in page


@pytest.mark.parametrize("words", [[], ["man"], ["manual", "build"], ["man", "build", "more"]])
def test_invalid_arguments_print_the_usage(words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    """The exit code is 2, as for all commands."""
    with pytest.raises(SystemExit) as end:
        main(words)
    assert end.value.code == 2
    assert "usage: python -m leader.manual" in capsys.readouterr().err
