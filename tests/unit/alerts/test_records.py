"""The decoders of the alerts' shared records and timer file: what they ignore, clean and reject."""

import json

import pytest

from leader.alerts.notification_policy import MAX_DELIVERIES, Alert, AlertDeliveryRecord
from leader.alerts.records import ALERT_SCHEMA, BASELINE_SCHEMA, DELIVERY_FAILURE_SCHEMA, SCAN_HISTORY_SCHEMA
from leader.alerts.safeguard_service import CRON_FAILOVER_CHECK_SCHEMA
from leader.alerts.tables import SharedAlertEngineState
from leader.alerts.timer_file import FILE_NAME, open_timer_file
from leader.alerts.timers import ProblemTimer, ProblemTimers
from leader.model.cluster_state import ScanHistory
from leader.problems.model import AlertResolution, Problem

ALERT = Alert(Problem("failed", "pay failed"), 5, deliveries={"pager": AlertDeliveryRecord(1, "", False, 6)})
STORED = json.loads(json.dumps(ALERT_SCHEMA.encode(ALERT)))
FAILURE = {"node": "a", "version": "1", "receiver": "abc", "number": 1, "error": "e", "oldest_ms": None}
CHECK = {"term": 1, "follows_cron": True, "block": {"reason": "external-jobs", "jobs": ["pay"]}}


def deliveries(count):
    """Return the stored deliveries to this many receivers."""
    return {f"r{number}": [1, "run", True, 6] for number in range(count)}


def test_further_items_and_names_are_ignored():
    """A later release may add them."""
    assert ALERT_SCHEMA.decode(STORED | {"deliveries": {"pager": [1, "", False, 6, "new"]}}) == ALERT
    assert BASELINE_SCHEMA.decode([5, True, ["a"], "new"]) == SharedAlertEngineState(5, True, ("a",))
    assert SCAN_HISTORY_SCHEMA.decode({"version": "1", "incomplete_since_ms": 5, "new": 1}) == ScanHistory(
        "1", 5
    )
    check = CRON_FAILOVER_CHECK_SCHEMA.decode(CHECK | {"new": 1})
    assert json.loads(json.dumps(CRON_FAILOVER_CHECK_SCHEMA.encode(check))) == CHECK


@pytest.mark.parametrize(
    ("stored", "resolution"),
    [(None, None), ("", None), ("cleared", AlertResolution.CLEARED), ("new", AlertResolution.REMOVED)],
)
def test_resolution_of_any_release_is_decoded(stored, resolution):
    """An unknown one is an end without a repair."""
    assert ALERT_SCHEMA.decode(STORED | {"resolution": stored}).resolution is resolution


def test_alert_with_max_deliveries_is_decoded():
    """A sender keeps this many."""
    alert = ALERT_SCHEMA.decode(STORED | {"deliveries": deliveries(MAX_DELIVERIES)})
    assert len(alert.deliveries) == MAX_DELIVERIES


@pytest.mark.parametrize(
    ("schema", "document"),
    [
        (ALERT_SCHEMA, STORED | {"raised_ms": 10**30}),
        (ALERT_SCHEMA, STORED | {"resolved_ms": -1}),
        (ALERT_SCHEMA, STORED | {"episode": -1}),
        (ALERT_SCHEMA, STORED | {"deliveries": {"a b": [1, "", False, 6]}}),
        (ALERT_SCHEMA, STORED | {"deliveries": {"pager": [1, "a b", False, 6]}}),
        (ALERT_SCHEMA, STORED | {"deliveries": deliveries(MAX_DELIVERIES + 1)}),
        (BASELINE_SCHEMA, [10**30, True, []]),
        (BASELINE_SCHEMA, [5, True, ["a b"]]),
        (DELIVERY_FAILURE_SCHEMA, {"failures": [FAILURE | {"node": "a b"}]}),
        (CRON_FAILOVER_CHECK_SCHEMA, CHECK | {"block": {"reason": "external-jobs", "jobs": ["\x1b"]}}),
    ],
)
def test_record_with_an_invalid_name_or_number_is_rejected(schema, document):
    """Anyone with the Redis password can store a record."""
    with pytest.raises(ValueError, match=r"Expected|invalid"):
        schema.decode(document)


def test_control_character_in_an_error_is_replaced():
    """Rejecting the record would hide the failing command."""
    (failure,) = DELIVERY_FAILURE_SCHEMA.decode({"failures": [FAILURE | {"error": "a\x1b\ud800"}]})
    assert failure.error == "a??"


@pytest.mark.parametrize(
    ("row", "timers"), [([["a", ""], 1, 2, "new"], {("a", ""): ProblemTimer(1, 2)}), ([["a"], -1, 2], None)]
)
def test_timer_file_ignores_further_items_and_rejects_a_negative_time(tmp_path, row, timers):
    """A damaged file only restarts the delays."""
    (tmp_path / FILE_NAME).write_text(json.dumps({"scope": "boot", "timers": [row]}))
    assert open_timer_file(tmp_path, "boot", ProblemTimers(lambda _: None)).load() == timers
