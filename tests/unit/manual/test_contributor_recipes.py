"""The contributor guide's recipes for a crontab setting and for a run's field work as written.

Each is applied to a copy of the package. A real guard then reports a run to the agent's real routes.
"""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.node import PROJECT
from tests.support.sources import copy_source

pytestmark = pytest.mark.stage("process")  # starts many processes

GUARD = """
import os, sys
from leader.guards.crontab_shell import main

os.getloadavg = lambda: (1.5, 0, 0)
sys.exit(main(["-c", "LEADER_JOB=report LEADER_TEAM=billing true"]))
"""
AGENT = """
import os, subprocess, sys
from tests.support.agents import short_directory
from tests.support.polling import until
from tests.unit.api.fakes import FakeSource, thread

source = FakeSource()
source.decides.set()
with short_directory() as directory, thread(directory / "s", source):
    os.environ["LEADER_SOCKET"] = str(directory / "s")
    subprocess.run([sys.executable, "-c", {guard!r}], check=True)
    control, run = source.run_control, source.ended[0]
    print(until(lambda: {query}, "the value is stored"))
"""


def apply_recipe(heading: str, package: Path) -> None:
    """Apply the diff in a section of the guide. The context of each hunk must occur once in its file."""
    section = (PROJECT / "leader/CONTRIBUTING.md").read_text().partition(f"### {heading}\n")[2]
    diff = re.findall(r"```diff\n(.*?)```", section, re.DOTALL)[0]
    for hunk in diff.split("--- ")[1:]:
        name, *lines = hunk.splitlines(keepends=True)
        file = package / name.strip()
        context = "".join(line[1:] for line in lines if line.startswith(" "))
        before, after = file.read_text().split(context)
        file.write_text(before + "".join(line[1:] for line in lines) + after)


def run_with_recipe(directory: Path, heading: str, query: str) -> str:
    """Run a crontab line with the changed package, and return the value of `query` in the agent."""
    apply_recipe(heading, copy_source("leader", directory))
    (directory / "tests").symlink_to(PROJECT / "tests")
    command = [sys.executable, "-c", AGENT.format(guard=GUARD, query=query)]
    return subprocess.check_output(command, cwd=directory, text=True).strip()


def test_new_setting_reaches_the_ticket_and_the_help(tmp_path: Path) -> None:
    """The value comes from a variable in the crontab line."""
    query = "control._history.tickets.get(('report', 'default'), run).team"
    assert run_with_recipe(tmp_path, "A new crontab setting", query) == "billing"
    command = [sys.executable, "-m", "leader", "once", "--help"]
    assert "--team" in subprocess.check_output(command, cwd=tmp_path, text=True)


def test_new_field_reaches_the_facts_of_its_run(tmp_path: Path) -> None:
    """The guard sees a load of 1.5."""
    query = "control._history.get(('report', 'default')).find(run.nonce).facts['load']"
    assert run_with_recipe(tmp_path, "A new field of a run", query) == "150"
