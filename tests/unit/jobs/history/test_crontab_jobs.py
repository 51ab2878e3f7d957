"""What the histories and vetoes of node a learn from the cluster's crontabs."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.jobs.history.crontab_jobs import CrontabJobs
from leader.model.inventory import CrontabInventory, GuardedCrontabLine
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from leader.model.schedule import Schedule

HOURLY = GuardedCrontabLine("backup", schedule=Schedule("0 * * * *", minutes=1))
EVERY_MINUTE = GuardedCrontabLine("backup")
CATCHING_UP = replace(HOURLY, catch_up_ms=HOUR_MS)
KEY = HOURLY.job_key


def scan(node, *lines, **status):
    """Return a node's complete scan."""
    return NodeCronSnapshot(node, NodeCronStatus(**status), CrontabInventory(lines))


def crontabs(*scans):
    """Return node a's view of these scans."""
    return CrontabJobs("a", SimpleNamespace(inventories=lambda: {it.node: it for it in scans}))


def test_job_on_any_node_is_in_a_crontab_once_the_change_is_announced():
    """Until then, the cached answer applies."""
    nodes = {}
    jobs = CrontabJobs("a", SimpleNamespace(inventories=lambda: nodes))
    assert not jobs.is_in_crontab(KEY)
    nodes["b"] = scan("b", HOURLY)
    jobs.on_inventory_change()
    assert jobs.is_in_crontab(KEY)


def test_own_inventory_is_none_before_the_first_scan():
    """Another node's does not stand in for it."""
    own, other = scan("a", HOURLY), scan("b")
    assert (crontabs(other).own_inventory(), crontabs(other, own).own_inventory()) == (None, own.inventory)


@pytest.mark.parametrize(
    ("scans", "lines"),
    [
        ([scan("b", EVERY_MINUTE), scan("a", HOURLY)], [HOURLY]),
        ([scan("b", EVERY_MINUTE), scan("a")], [EVERY_MINUTE]),
        ([scan("b", is_stale=True), scan("a")], []),
        ([scan("b"), scan("a", is_stale=True)], None),
        ([], None),
    ],
)
def test_lines_come_from_this_node_or_else_from_another(scans, lines):
    """None means that this node's next scan may yet find one."""
    assert crontabs(*scans).lines(KEY) == lines


def test_install_time_is_the_latest_of_the_nodes_with_the_line():
    """Node c has changed another job."""
    jobs = crontabs(scan("a", HOURLY, changed_ms=1), scan("b", HOURLY, changed_ms=2), scan("c", changed_ms=3))
    assert (jobs.last_installed_ms(KEY), jobs.last_installed_ms(("other", "default"))) == (2, 0)


@pytest.mark.parametrize(
    ("node", "may_be_due"),
    [
        pytest.param(scan("a", HOURLY), False, id="not due"),
        pytest.param(scan("a", HOURLY, EVERY_MINUTE), True, id="one line due"),
        pytest.param(scan("a", replace(HOURLY, is_predictable=False)), True, id="unpredictable"),
        pytest.param(scan("a", HOURLY, is_stale=True), True, id="stale scan"),
        pytest.param(scan("a"), True, id="no line"),
        pytest.param(scan("b", HOURLY), True, id="no scan"),
    ],
)
def test_job_may_be_due_unless_own_lines_rule_it_out(node, may_be_due):
    """The period is the first half of an hour. Doubt must not veto a run."""
    assert crontabs(node).may_be_due(KEY, HOUR_MS, HOUR_MS + 30 * MINUTE_MS) == may_be_due


@pytest.mark.parametrize(
    ("node", "is_found"),
    [(scan("a", CATCHING_UP, HOURLY), True), (scan("a", CATCHING_UP), False), (scan("b", HOURLY), False)],
)
def test_line_without_catch_up_is_found_only_on_this_node(node, is_found):
    """Only the local cron calls this agent."""
    assert crontabs(node).has_line_without_catch_up(KEY) == is_found
