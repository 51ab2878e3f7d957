"""The guide's pages for looking things up leave nothing out of what the program has."""

import re

from leader.cli.main import COMMANDS, overview
from leader.config.keys import SECTIONS
from leader.manual.__main__ import render_overview
from leader.manual.reference import NAME, reference
from leader.manual.tree import read_tree
from tests.support.node import PROJECT
from tests.support.pages import GUIDE

PAGE = (GUIDE / NAME).read_text()


def test_the_reference_is_what_the_program_says() -> None:
    """`make reference` writes it."""
    assert reference(read_tree()) == {NAME: PAGE}


def test_the_first_help_is_what_every_command_says() -> None:
    """`make reference` writes it, too, so that `leader --help` need not load them all."""
    assert render_overview(read_tree()) == {"help.txt": f"{overview()}\n"}


def test_the_reference_has_every_command_option_and_key() -> None:
    """Each command under a heading, and each option and key in a table."""
    assert set(re.findall(r"^### leader ([\w-]+)$", PAGE, re.MULTILINE)) == set(COMMANDS)
    for command in read_tree().leaves():
        for option in command.options[:-1]:
            assert f"`{', '.join(option.names)}" in PAGE
    assert all(f"| `{key.name}` |" in PAGE for section in SECTIONS for key in section.keys)


def test_every_metric_is_explained_and_no_other() -> None:
    """On the guide's page on operating."""
    source = "".join(file.read_text() for file in (PROJECT / "leader" / "agent").glob("*metrics.py"))
    exported = set(re.findall(r'"(leader_[a-z_]+)"', source))
    _, _, table = (GUIDE / "operating.md").read_text().partition("## Metrics")
    assert set(re.findall(r"leader_[a-z_]+", table)) == exported
