"""The declarations of the kinds of problems."""

import json
from collections import Counter
from dataclasses import replace

import pytest

from leader.alerts import engine
from leader.alerts.notification_policy import Alert
from leader.alerts.records import ALERT_SCHEMA, ALERT_SCHEMAS
from leader.base.capacity import MAX_JOBS
from leader.problems.kinds import ALERTED_KINDS, PROPERTIES, AlertTable, properties_of
from leader.problems.model import Problem
from leader.problems.problem_rules import find_problems
from leader.problems.safeguards import SafeguardName
from tests.unit.display.problem_faults import FAULTS, SYNC, Cluster

RELEASED_TABLES = {
    "alerts": "no-majority no-leader leader-not-ready server-down failed stopped interrupted missed stuck "
    "cron-down crontab drift no-jobs storage job-limit",
    "node-alerts": "barred quorum-change undelivered feature-down scan-incomplete late-start",
    "alerts-v3": "config-refused user-refused",
    "alerts-v4": "no-spare service-down service-moved",
}
WITH_ALL_FIELDS = Problem(
    "drift",
    "fault",
    cause="cause",
    note="note",
    advice="advice",
    variant="time-zones",
    nodes=("a", "b"),
    jobs=("pay",),
    label="label",
)


@pytest.mark.parametrize("table", RELEASED_TABLES)
def test_released_table_keeps_exactly_its_kinds(table):
    """An older agent would resolve a new kind there, and would not find one that has moved."""
    kinds = {kind for (kind, _), properties in PROPERTIES.items() if properties.table == table}
    assert kinds == set(RELEASED_TABLES[table].split())


def test_open_alerts_of_all_kinds_fit_into_the_small_tables():
    """An evicted alert would be sent again."""
    limits = {
        (properties.table, properties.shares_alert_with or kind): properties.max_alerts
        for (kind, _), properties in PROPERTIES.items()
        if kind in ALERTED_KINDS and properties.table not in (AlertTable.V1, AlertTable.V2)
    }
    room = Counter({schema.name: schema.max_records for schema in ALERT_SCHEMAS})
    for (table, _), limit in limits.items():
        room[table] -= limit or MAX_JOBS  # a kind without a limit has one alert per job
    assert min(room.values()) >= 0


def test_declared_safeguards_exist():
    """A misspelled name would keep the doctor from warning."""
    assert {properties.breaks_safeguard for properties in PROPERTIES.values()} <= {"", *SafeguardName}


def play(kind):
    """Cause a problem and repair it. Return each notification's time, subject and outcome."""
    cluster = Cluster([SYNC])
    FAULTS[kind](cluster)
    cluster.run(15)
    cluster.repair()
    cluster.run(5)
    sent = [(at_ms, each.alert.problem.key, each.alert.resolution) for at_ms, each in cluster.messages]
    quotes_message = any(text in properties_of(kind).alarm for text in ("{fault}", "{cause}"))
    return sent, [] if quotes_message or cluster.messages[0][1].alert.problem.job else cluster.summaries


@pytest.mark.parametrize("kind", sorted(ALERTED_KINDS))
def test_rewording_changes_no_notification(kind, monkeypatch):
    """The summaries stay the same too, unless they quote the message."""
    expected = play(kind)
    texts = dict.fromkeys(("fault", "cause", "note", "advice", "detail"), "other; words: (here")
    monkeypatch.setattr(
        engine, "find_problems", lambda *args: [replace(p, **texts) for p in find_problems(*args)]
    )
    assert play(kind) == expected


def stored(problem):
    """Return the record of a problem's alert."""
    return json.loads(json.dumps(ALERT_SCHEMA.encode(Alert(problem, 0))))


def test_stored_problem_keeps_its_fields():
    """An older agent reads the message."""
    record = stored(WITH_ALL_FIELDS)
    assert ALERT_SCHEMA.decode(record).problem == WITH_ALL_FIELDS
    assert record["problem"]["message"] == "fault: cause (note); advice"


@pytest.mark.parametrize("damage", [{"fault": ""}, {"nodes": 1}, {"nodes": {}}, {"jobs": ["a b"]}])
def test_alert_with_invalid_optional_fields_keeps_its_plain_message(damage):
    """A record that cannot be decoded would be deleted."""
    record = stored(WITH_ALL_FIELDS)
    record["problem"] |= damage
    problem = ALERT_SCHEMA.decode(record).problem
    assert problem.is_plain
    assert stored(problem)["problem"] == WITH_ALL_FIELDS.to_json()
