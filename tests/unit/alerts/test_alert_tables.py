"""New alerts go into the table `alerts`, and those of the former tables stay where they are."""

from dataclasses import replace

import pytest

from leader.alerts.notification_policy import Alert
from leader.alerts.records import ALERT_SCHEMA, ALERT_SCHEMAS, ChainedAlertTables
from leader.problems.model import Problem
from leader.records.table import ReplicatedRecordTable

SLOW = Alert(Problem("slow", "pay is slow", job="pay"), 1)
LATER = 10**15
"""A version that is newer than any from the clock."""
FORMER_TABLES = [schema.name for schema in ALERT_SCHEMAS if schema is not ALERT_SCHEMA]


@pytest.fixture
def tables():
    """Provide the empty tables by name."""
    return {schema.name: ReplicatedRecordTable(schema) for schema in ALERT_SCHEMAS}


def contents(tables):
    """Return the records of the tables that have any."""
    return {name: dict(table) for name, table in tables.items() if table}


def test_new_alert_goes_into_the_table_alerts(tables):
    """Release 0.10 stored this kind in `slow-runs`."""
    ChainedAlertTables(*tables.values()).put("key", SLOW)
    assert contents(tables) == {"alerts": {"key": SLOW}}


@pytest.mark.parametrize("is_closed", [False, True])
@pytest.mark.parametrize("name", FORMER_TABLES)
def test_alert_of_a_former_table_is_read_and_replaced_there(tables, name, is_closed):
    """With its key in two tables, release 0.10 would list each notification twice."""
    stored, reopened = replace(SLOW, is_closed=is_closed), replace(SLOW, episode=2)
    tables[name].put("key", stored)
    alerts = ChainedAlertTables(*tables.values())
    assert alerts.get("key") == stored
    alerts.put("key", reopened)
    assert contents(tables) == {name: {"key": reopened}}


def test_alert_that_two_releases_have_raised_at_once_is_listed_once(tables):
    """Both releases go on with the record in `alerts`."""
    tables["slow-runs"].put("key", replace(SLOW, raised_ms=2))
    tables["alerts"].put("key", SLOW)
    alerts = ChainedAlertTables(*tables.values())
    assert (list(alerts), list(alerts.values())) == (["key"], [SLOW])
    alerts.put("key", replace(SLOW, is_closed=True))
    assert tables["alerts"]["key"].is_closed


@pytest.mark.parametrize("kind", ["slow", "late-start", "second-start"])
def test_kind_that_hits_all_jobs_evicts_no_open_alert_of_another_kind(kind):
    """The other alerts are the oldest. An evicted one would be sent again."""
    table = ReplicatedRecordTable(replace(ALERT_SCHEMA, max_records=5))
    for other in ("failed", "stuck", "no-spare"):
        table.put(f"a-{other}", Alert(Problem(other, "a fault"), 1))
    for number in range(10):
        table.put(f"job-{number}", Alert(Problem(kind, "a fault", job=f"job-{number}"), 1), min_version=LATER)
    assert sorted(table)[:3] == ["a-failed", "a-no-spare", "a-stuck"]


def test_full_table_evicts_its_oldest_closed_alert_of_any_kind():
    """Release 0.10 does the same, so neither restores a record that the other has deleted."""
    table = ReplicatedRecordTable(replace(ALERT_SCHEMA, max_records=2))
    table.put("a", Alert(Problem("failed", "a fault"), 1, is_closed=True))
    table.put("b", replace(SLOW, is_closed=True), min_version=LATER)
    table.put("c", SLOW)
    assert sorted(table) == ["b", "c"]
