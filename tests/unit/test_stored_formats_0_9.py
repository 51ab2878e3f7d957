"""The report and the alert about a missing `leader` command keep the meaning that 0.9 gave them."""

import pytest

from leader.alerts.records import DECLARED_ALERT_SCHEMA
from leader.model.cron_readiness import CronReadiness
from leader.problems.kinds import ProblemKind
from tests.e2e.released import RELEASES_WITH_COMMAND_CHECK
from tests.samples.stored import MISSING_COMMAND
from tests.unit.stored_samples import read_node_entry, read_table

pytestmark = pytest.mark.parametrize(
    "sample", [f"{commit}/{MISSING_COMMAND}" for commit in RELEASES_WITH_COMMAND_CHECK]
)


def test_node_entry_reports_the_missing_command(sample):
    """The report's first field says `no-daemon`, and only its last field has the real state."""
    states = [read_node_entry(sample, node).readiness["default"].state for node in "ab"]
    assert states == [CronReadiness.NO_COMMAND, CronReadiness.READY]


def test_alert_about_a_missing_command_keeps_its_kind_and_node(sample):
    """The node that has taken over declares that it knows this kind."""
    (alert,) = read_table(sample, DECLARED_ALERT_SCHEMA).values()
    assert (alert.problem.kind, alert.problem.node) == (ProblemKind.COMMAND_MISSING, "a")
    assert ProblemKind.COMMAND_MISSING in read_node_entry(sample, "b").alert_kinds
