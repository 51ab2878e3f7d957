"""The contributor guide's example of a new kind of problem works as written."""

import re
import subprocess
import sys
import textwrap
from pathlib import Path

from tests.support.sources import copy_source

PROJECT = Path(__file__).parents[3]
STORY = """
from leader.alerts.records import ALERT_SCHEMA as schema
from leader.base.snapshot import HostResourceUsage
from tests.simulation.alert_cluster import AlertCluster
from tests.unit.problems.safeguard_examples import with_node

cluster = AlertCluster([], "a")
cluster.overrides["view"] = with_node(cluster.state("a"), "a", vitals=HostResourceUsage(0, 99, {})).view
cluster.run(7)
cluster.overrides.clear()
cluster.run(3)
problem = schema.decode(schema.encode(*cluster.tables.alerts.values())).problem
print(*cluster.summaries, problem.command, sep="\\n")
"""


def insert_before(file, marker, text):
    """Insert a text into a source file."""
    file.write_text(file.read_text().replace(marker, text + marker, 1))


def test_declaration_and_rule_give_an_alert_and_a_recovery(tmp_path):
    """A copy of the package gets the two changes."""
    section = (PROJECT / "leader/CONTRIBUTING.md").read_text().partition("### A new kind of problem")[2]
    declaration, rule = re.findall(r"```python\n(.*?)```", section, re.DOTALL)
    problems = copy_source("leader", tmp_path) / "problems"
    (tmp_path / "tests").symlink_to(PROJECT / "tests")
    insert_before(problems / "kinds.py", "    PAUSED = ", textwrap.indent(declaration, "    "))
    insert_before(problems / "node_problems.py", "RULES = ", rule)
    insert_before(problems / "node_problems.py", "    rejections,", "    _low_memory,")
    assert subprocess.check_output([sys.executable, "-c", STORY], cwd=tmp_path, text=True).splitlines() == [
        "prod: jobs may be killed on a: its memory is low",
        "prod: resolved: a has enough memory again",
        "free -h",
    ]
