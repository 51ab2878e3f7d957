"""The accident test's checker rejects results that only resemble an allowed one.

Each test plays a short story that the checker accepts, and then falsifies one fact.
"""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base.durations import MINUTE_MS
from tests.virtual.accidents.checker import PromiseChecker
from tests.virtual.accidents.run_logs import run_log_faults
from tests.virtual.accidents.truth import NotificationChecker
from tests.virtual.accidents.violations import Rule, Violation
from tests.virtual.accidents.workload import CRONTAB, SYNC_DURATION_S


@pytest.fixture
def checker(cluster):
    """Watch one node with the accident test's jobs."""
    cluster.job("sync").duration_s = SYNC_DURATION_S
    cluster.start(CRONTAB, ["web1"])
    return PromiseChecker(cluster)


def is_accepted(cluster, checker, notification) -> bool:
    """Return whether the checker finds no false alarm in a notification."""
    falsified = SimpleNamespace(job=cluster.job, alerts=SimpleNamespace(received=[notification]))
    return not any(NotificationChecker(falsified, checker.faults).false_alarms())


def test_failure_alarm_must_match_a_run_and_be_current(cluster, checker):
    """It is not enough that the job has failed on that node."""
    cluster.job("canary").exit_code = 3
    cluster.wait_until("01:58")
    (alarm,) = cluster.alerts.expect("canary failed")
    cluster.job("canary").exit_code = 0
    cluster.wait_until("02:01:30")
    assert is_accepted(cluster, checker, alarm)
    assert not is_accepted(cluster, checker, replace(alarm, text=alarm.text.replace("T01:56", "T01:57")))
    assert not is_accepted(cluster, checker, replace(alarm, text=alarm.text.replace("code 3", "code 4")))
    assert not is_accepted(cluster, checker, replace(alarm, at_ms=cluster.wall_ms()))


def test_interruption_alarm_must_match_the_time_of_a_fault(cluster, checker):
    """An earlier crash of the node explains no later run."""
    node = cluster.leader()
    for time, change in (("01:56:20", node.power_off), ("01:56:30", node.boot)):
        cluster.wait_until(time)
        change()
        checker.faults.observe()
    cluster.wait_until("01:59")
    (alarm,) = cluster.alerts.expect("sync was interrupted")
    assert is_accepted(cluster, checker, alarm)
    assert not is_accepted(cluster, checker, replace(alarm, text=alarm.text.replace("T01:56", "T01:57")))


def test_deleted_crontab_excuses_only_the_runs_that_were_due_without_it(cluster, checker):
    """The file is gone at 01:57."""
    node = cluster.leader()
    cluster.wait_until("01:56:50")
    node.remove_crontab()
    checker.inspect_displays()
    cluster.wait_until("01:57:30")
    node.write_crontab(CRONTAB)
    checker.inspect_displays()
    cluster.wait_until("01:59:50")
    assert list(checker.outstanding()) == []
    del cluster.job("sync").starts[:2]
    assert list(checker.outstanding()) == [
        Violation(Rule.UNREPORTED, "sync", at) for at in ("01:56", "01:58")
    ]


@pytest.mark.usefixtures("checker")
def test_missed_run_does_not_excuse_a_gap_in_the_run_log(cluster, monkeypatch):
    """The gap is around that very run."""
    node = cluster.leader()
    for time, change in (("01:56:50", node.power_off), ("01:57:30", node.boot)):
        cluster.wait_until(time)
        change()
    cluster.wait_until("02:00:50")
    assert list(run_log_faults(cluster)) == []
    listing = json.loads(node.output_of("leader job runs --json"))
    (missed_ms,) = (run["tick_ms"] for run in listing["runs"] if run["state"] == "missed")
    listing["gaps"].append({"since_ms": missed_ms - MINUTE_MS, "until_ms": missed_ms + MINUTE_MS})
    monkeypatch.setattr(node, "output_of", lambda _command: json.dumps(listing))
    (fault,) = run_log_faults(cluster)
    assert "has a gap" in fault
