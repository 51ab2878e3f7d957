"""The `help` command and the `--help` option."""

import re

import pytest

from leader.cli.main import COMMANDS, main
from tests.unit.manual.commands import leaf_commands


@pytest.mark.parametrize(
    ("asked", "same"),
    [
        (["help"], ["--help"]),
        (["help", "-h"], ["-h"]),
        (["help", "once"], ["once", "--help"]),
        (["help", "config", "init"], ["config", "init", "-h"]),
    ],
)
def test_help_command_prints_same_text_as_help_option(
    asked: list[str], same: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    """Other programs with subcommands do the same."""
    assert main(asked) == 0
    said = capsys.readouterr().out
    assert said.startswith("Usage: leader")
    assert main(same) == 0
    assert capsys.readouterr().out == said


@pytest.mark.parametrize(("command", "says"), [("once", True), ("status", True), ("redis", False)])
def test_help_explains_duration_format_only_where_used(
    command: str, capsys: pytest.CaptureFixture[str], *, says: bool
) -> None:
    """The explanation follows the options, which call a duration D."""
    assert main([command, "--help"]) == 0
    assert ("D is a duration, such as 500ms" in capsys.readouterr().out) is says


def test_help_begins_with_a_crontab_and_lists_everyday_commands_first(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """Every command is in exactly one group."""
    assert main(["--help"]) == 0
    introduction, _, groups = capsys.readouterr().out.partition("Commands:")
    assert "* * * leader is-leader && " in introduction
    assert "SHELL=/usr/bin/leader-once" in introduction
    names = re.findall(r"^  (\S+)", groups, re.MULTILINE)
    assert names[:3] == ["is-leader", "top", "health"]
    assert "leader election agent" in introduction
    assert sorted(names) == sorted(COMMANDS)


def test_help_writes_arguments_without_types_or_braces(capsys: pytest.CaptureFixture[str]) -> None:
    """Each version of typer has its own notation."""
    for command in leaf_commands():
        assert main([*command.path[1:], "--help"]) == 0
    text = capsys.readouterr().out
    assert re.findall(r"<[\w\[\]]+>|\{[A-Z-].*\}|\]\.\.\.", text) == []
    for usage in ("config set [OPTIONS] KEY [VALUE…]", "doctor [OPTIONS] [FILE…]", "cron [OPTIONS] FILE"):
        assert f"Usage: leader {usage}\n" in text
