"""A half-guarded line in the crontab of a user outside [jobs] users makes health warn, and harms nobody."""

from dataclasses import replace

import pytest

from leader.jobs.inventory.local_inventory import _without_refused_users
from leader.jobs.inventory.wire import encode_inventory
from leader.model.inventory import MAX_ISSUES, PERSONAL_UNGUARDED, SOCKET_DENIED, CrontabIssue
from tests.simulation.alert_cluster import AlertCluster, CronEntry
from tests.support.inventories import CrontabTree
from tests.unit.alerts.cluster_steps import sent
from tests.unit.jobs.crontab.crontab_tree import JOBS, SPOOL, scan
from tests.unit.problems.published_crontabs import problems_for

PERSONAL = f"{SPOOL}/nobody"
HALF_GUARDED = "leader is-leader && cd /srv; job secret\n"


@pytest.mark.parametrize("line", [HALF_GUARDED, "leader is-leader; exec job secret\n"])
def test_half_guarded_personal_lines_are_one_problem_with_only_a_location(tmp_path, line):
    """The crontab's other faults stay unpublished."""
    tree = CrontabTree(tmp_path)
    tree.write("@daily leader is-leader typo && job\n" + f"@daily {line}" * 3, PERSONAL)
    inventory = scan(tree)
    assert inventory.findings == (CrontabIssue(PERSONAL_UNGUARDED, PERSONAL, 2),)
    assert "secret" not in encode_inventory(inventory)
    assert [location for _, location in problems_for(*inventory.findings)] == [f"{PERSONAL}:2"]


def test_personal_finding_displaces_none_about_roots_lines(tmp_path):
    """Root's findings fill the list."""
    tree = CrontabTree(tmp_path)
    tree.write(f"@daily {HALF_GUARDED}", PERSONAL)
    tree.write(f"@daily root {HALF_GUARDED}" * MAX_ISSUES)
    assert [finding.file for finding in scan(tree).findings] == [JOBS] * MAX_ISSUES


def test_personal_finding_is_no_change_that_excuses_a_missed_run(tmp_path):
    """The agent dates the crontabs by what remains of the inventory."""
    tree = CrontabTree(tmp_path)
    before = scan(tree)
    tree.write(f"@daily {HALF_GUARDED}", PERSONAL)
    assert _without_refused_users(scan(tree)) == _without_refused_users(before)


@pytest.mark.parametrize(
    ("code", "file", "alerts"),
    [
        (PERSONAL_UNGUARDED, PERSONAL, []),
        (SOCKET_DENIED, PERSONAL, []),
        (SOCKET_DENIED, JOBS, ["crontab"]),
        ("crontab-guard-ends", f"{SPOOL}/root", ["crontab"]),
    ],
)
def test_finding_that_any_user_can_cause_raises_no_alert(code, file, alerts):
    """Such a user could otherwise send an alert every few minutes."""
    cluster = AlertCluster([CronEntry("sync", 1)])
    machine = cluster.machines["b"]
    inventory = replace(machine.inventory.inventory, findings=(CrontabIssue(code, file, 1),))
    machine.inventory = replace(machine.inventory, inventory=inventory)
    assert sent(cluster, 15) == alerts
