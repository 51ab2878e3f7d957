"""Today's readers give the meaning that was stored to each format that version 0.4 introduced.

`test_stored_formats.py` shows that decoding drops nothing from them.
"""

import pytest

from leader.alerts.mute_policy import MUTE_KEY
from leader.alerts.mute_records import MUTE_SCHEMA
from leader.alerts.records import V3_ALERT_SCHEMA
from leader.alerts.tables import alert_key
from leader.base.durations import DAY_MS
from leader.base.steps import run_at_once
from leader.jobs.catch_up.owed_line_records import OWED_LINES_SCHEMA
from leader.jobs.catch_up.owed_lines import scanned_lines
from leader.jobs.inventory.command_differences import find_command_differences
from leader.membership.entry import CONFIG_REFUSED
from leader.model.node_cron import NodeCronSnapshot
from tests.e2e.released import RELEASES_WITH_MUTES
from tests.samples.outage import NEWER_CRONTAB
from tests.samples.stored import OUTAGE
from tests.support.inventories import CrontabTree
from tests.unit.jobs.crontab.crontab_tree import scan, tree  # noqa: F401 - a fixture
from tests.unit.stored_samples import last_term, only_run, read_inventory, read_node_entry, read_table

pytestmark = pytest.mark.parametrize("outage", [f"{commit}/{OUTAGE}" for commit in RELEASES_WITH_MUTES])


def read_snapshot(outage: str, node: str) -> NodeCronSnapshot:
    """Decode a node's cron status and inventory."""
    return NodeCronSnapshot(node, read_node_entry(outage, node).cron, read_inventory(outage, node))


def test_owed_lines_match_the_released_inventory_and_owe_its_missed_runs(outage: str) -> None:
    """A changed fingerprint would cancel the late runs of an outage during an upgrade."""
    record, inventory = read_table(outage, OWED_LINES_SCHEMA)["default"], read_inventory(outage, "a")
    assert record.lines.keys() == scanned_lines(inventory)["default"]
    lines = {line.job: line for line in inventory.lines}
    for job in ("backup", "report"):
        tick_ms = only_run(outage, job).tick_ms
        assert record.owes(lines[job], tick_ms)
        assert not record.owes(lines[job], tick_ms - DAY_MS)
    # The lines were added in an earlier term than the one that the clock step began.
    assert all(0 < entry.added.term < record.revision.term for entry in record.lines.values())
    assert record.revision.term == last_term(outage)


def test_mutes_decode_to_expected_values(outage: str) -> None:
    """The cluster's mute was cancelled, and one job is muted for three days."""
    cluster, job = read_table(outage, MUTE_SCHEMA)[MUTE_KEY]
    assert (cluster.mute.job, cluster.mute.reason, cluster.is_cancelled) == ("", "patch day", True)
    assert not cluster.is_active(cluster.mute.since_ms)
    assert (job.mute.job, job.mute.reason, job.mute.user) == ("forced", "known fault", "root")
    assert job.mute.until_ms - job.mute.since_ms == 3 * DAY_MS
    assert job.is_active(only_run(outage, "report").tick_ms)
    assert job.version > cluster.version


def test_command_digests_show_the_job_that_differs_between_nodes(outage: str) -> None:
    """The other named lines are the same on both nodes."""
    nodes = [read_snapshot(outage, node) for node in "ab"]
    assert {job for job, _ in nodes[0].inventory.command_digests} == {"backup", "report", "differing"}
    (difference,) = run_at_once(find_command_differences(nodes))
    assert (difference.job, difference.describe()) == ("differing", "(a) and (b)")


@pytest.mark.parametrize("node", "ab")
def test_scanner_computes_the_released_command_digest(outage: str, node: str, tree: CrontabTree) -> None:  # noqa: F811
    """Otherwise every command would seem to differ between an old and a new node."""
    tree.write(NEWER_CRONTAB.format(node=node))
    key = "differing", "default"
    assert scan(tree).command_digests[key] == read_inventory(outage, node).command_digests[key]


def test_third_alert_table_keeps_its_keys_and_kinds(outage: str) -> None:
    """Node a has refused its configuration file, and both nodes have a line of a refused user."""
    alerts = read_table(outage, V3_ALERT_SCHEMA)
    assert [alert_key(alert.problem) for alert in alerts.values()] == list(alerts)
    problems = {alert.problem.kind: alert.problem for alert in alerts.values() if alert.resolution is None}
    assert problems.keys() == {"config-refused", "user-refused"}
    assert problems["config-refused"].node == "a"
    assert problems["user-refused"].location == "/etc/cron.d/newer:3"
    assert CONFIG_REFUSED in read_node_entry(outage, "a").features
