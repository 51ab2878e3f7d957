"""The reference covers everything in the program."""

import re

from leader.admin.setup.cluster import SINGLE_SERVER_LEASE
from leader.admin.setup.files import DEFAULT_LEASE
from leader.cli.main import COMMANDS, overview
from leader.config.keys import SECTIONS
from leader.manual.overview import render_overview
from leader.manual.reference import NAME, reference
from leader.manual.tree import read_tree
from tests.support.node import PROJECT
from tests.support.pages import REFERENCE
from tests.unit.manual.commands import leaf_commands

PAGE = REFERENCE.read_text()


def test_committed_reference_matches_generated_reference() -> None:
    """`make reference` writes it."""
    assert reference(read_tree()) == {NAME: PAGE}


def test_committed_help_overview_matches_generated_overview() -> None:
    """`make reference` writes it, so that `leader --help` need not import every command."""
    assert render_overview(read_tree()) == {"help.txt": f"{overview()}\n"}


def test_reference_lists_every_command_option_and_key() -> None:
    """Each command has a heading, and each option and key has a table row."""
    assert set(re.findall(r"^### leader ([\w-]+)$", PAGE, re.MULTILINE)) == set(COMMANDS)
    for command in leaf_commands():
        for option in command.options[:-1]:
            assert f"`{', '.join(option.names)}" in PAGE
    assert all(f"| `{key.name}` |" in PAGE for section in SECTIONS for key in section.keys)


def test_documented_leases_match_those_that_setup_writes() -> None:
    """One external server gets a longer lease than a quorum."""
    assert f"setup writes {DEFAULT_LEASE}, or {SINGLE_SERVER_LEASE} for one external server" in PAGE


def test_documented_metrics_match_exported_metrics() -> None:
    """They are listed with the agent's routes."""
    source = "".join(file.read_text() for file in (PROJECT / "leader" / "agent").glob("*metrics.py"))
    exported = set(re.findall(r'"(leader_[a-z_]+)"', source))
    table = PAGE.partition("#### Metrics")[2].partition("\n#")[0]
    assert set(re.findall(r"leader_[a-z_]+", table)) == exported
