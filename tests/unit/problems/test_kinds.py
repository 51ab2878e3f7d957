"""The declarations of the kinds of problems."""

import json
from dataclasses import replace

import pytest

from leader.alerts import engine
from leader.alerts.notification_policy import Alert
from leader.alerts.records import ALERT_SCHEMA
from leader.base.capacity import MAX_JOBS, MAX_LINES
from leader.problems.kinds import ALERTED_KINDS, PROPERTIES, properties_of
from leader.problems.model import Problem
from leader.problems.problem_rules import find_problems
from leader.problems.safeguards import SafeguardName
from tests.unit.display.problem_faults import FAULTS, SYNC, Cluster

JOB_KEYS = {"failed", "stuck", "slow", "late-start", "second-start"}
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


def count_max_alerts(kinds, jobs):
    """Return how many open alerts these kinds can have. An unlimited kind of no job counts as 80."""
    by_key = {properties_of(kind).shares_alert_with or kind: properties_of(kind) for kind in kinds}
    assert all(by_key[kind].max_alerts is None for kind in JOB_KEYS & by_key.keys())
    return sum(jobs if kind in JOB_KEYS else each.max_alerts or 80 for kind, each in by_key.items())


def test_open_alerts_of_all_kinds_fit_into_their_table():
    """An evicted alert would be sent again. With jobs that are in no crontab, only some kinds fit."""
    kept = [kind for kind in ALERTED_KINDS if not properties_of(kind).is_evicted_first]
    assert count_max_alerts(ALERTED_KINDS, MAX_LINES) <= ALERT_SCHEMA.max_records
    assert count_max_alerts(kept, MAX_JOBS) <= ALERT_SCHEMA.max_records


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


@pytest.mark.stage("virtual")  # needs several seconds of CPU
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
