"""A crontab's commands appear only on the terminal of a user who may read that crontab."""

import re

import pytest

from tests.e2e.terminal import on_terminal
from tests.e2e.timeouts import LONG_TIMEOUT
from tests.support.agents import Node
from tests.support.example_jobs import install_crontab
from tests.support.inventories import inventory_of
from tests.support.polling import until

pytestmark = [pytest.mark.stage("timing"), pytest.mark.needs("root", "setpriv"), pytest.mark.timeout(180)]

LINES = """\
0 2 * * * root leader is-leader && export-orders hunter1
SHELL=/usr/bin/leader-once
0 3 * * * root charge hunter2
0 4 * * * root LEADER_JOB=db-statistics analyze hunter3
"""
UNPRIVILEGED = "setpriv", "--bounding-set=-all", "--inh-caps=-all", "--"
"""File modes bind this process like any user's, but it can still read a Python in root's home directory."""


def secrets_on_screen(node: Node, prefix: tuple[str, ...], *arguments: str) -> set[str]:
    """Run a command on a wide terminal, and return the crontab's arguments that it shows."""
    environment = node.base_environment() | node.environment | {"TERM": "xterm", "LC_ALL": "C.UTF-8"}
    with on_terminal([*prefix, *node.command(*arguments)], environment, (200, 50)) as terminal:
        terminal.shows("export-orders")
        if arguments == ("top",):
            terminal.shows("0 2 * * *" if prefix else "hunter1")
            terminal.press(b"q")
        assert terminal.ends() == 0
    return set(re.findall(r"hunter\d", terminal.output))


def test_screens_show_commands_only_to_a_user_who_can_read_the_crontab(node: Node) -> None:
    """Even for that user, a summary leaves out the command of a job with a chosen name."""
    install_crontab(node, LINES)
    (node.directory / "cron/etc/cron.d/jobs").chmod(0)
    node.start()
    until(node.leads, "the agent leads")
    inventory_of(node)
    screens = {
        ("jobs", *LONG_TIMEOUT): {"hunter1", "hunter2", "hunter3"},
        ("jobs", "export-orders", *LONG_TIMEOUT): {"hunter1"},
        ("status", *LONG_TIMEOUT): {"hunter1", "hunter2"},
    }
    for arguments, expected in screens.items():
        assert secrets_on_screen(node, (), *arguments) == expected
    assert "hunter1" in secrets_on_screen(node, (), "top")
    for arguments in (*screens, ("top",)):
        assert secrets_on_screen(node, UNPRIVILEGED, *arguments) == set()
