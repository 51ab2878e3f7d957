"""When a problem that is detected again begins a new episode, and so gets a new alarm."""

from dataclasses import replace

import pytest

from leader.alerts.notification_policy import Alert, AlertDeliveryRecord
from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.problems.model import AlertResolution, Problem

NOW_MS = 1000 * HOUR_MS
FAILED = Problem("failed", "pay failed", job="pay")
RERUN_PENDING = Problem("interrupted", "pay was interrupted", job="pay", variant="rerun-pending")
CRON_DOWN = Problem("cron-down", "cron is down")
ALARM, END = AlertDeliveryRecord(2, "", False, 0), AlertDeliveryRecord(2, "", True, 0)
EARLIER_END = AlertDeliveryRecord(1, "", True, 0)


def alert_of(problem, delivery, resolved_ms_ago=None):
    """Return an alert in its second episode, with one receiver's last delivery."""
    alert = Alert(problem, 0, episode=2, deliveries={"pager": delivery})
    return (
        alert
        if resolved_ms_ago is None
        else alert.resolved(AlertResolution.RECOVERED, NOW_MS - resolved_ms_ago)
    )


@pytest.mark.parametrize(
    ("alert", "problem", "episode", "is_flapping"),
    [
        pytest.param(alert_of(FAILED, ALARM), FAILED, 2, False, id="open"),
        pytest.param(alert_of(FAILED, ALARM, 0), FAILED, 2, False, id="recovery is not due"),
        pytest.param(alert_of(FAILED, ALARM, MINUTE_MS), FAILED, 3, True, id="recovery is due"),
        pytest.param(alert_of(FAILED, END, HOUR_MS), FAILED, 3, False, id="recovered an hour ago"),
        pytest.param(alert_of(FAILED, END, 0), FAILED, 3, True, id="end was sent with the alarm"),
        pytest.param(alert_of(FAILED, EARLIER_END, 0), FAILED, 2, False, id="end of an earlier episode"),
        pytest.param(alert_of(CRON_DOWN, END, 0), CRON_DOWN, 2, False, id="only a run's end is sent early"),
        pytest.param(alert_of(RERUN_PENDING, ALARM), FAILED, 3, False, id="promised rerun has failed"),
        pytest.param(alert_of(RERUN_PENDING, ALARM), RERUN_PENDING, 2, False, id="rerun is still expected"),
        pytest.param(alert_of(RERUN_PENDING, EARLIER_END), FAILED, 2, False, id="promise was not sent"),
        pytest.param(alert_of(RERUN_PENDING, ALARM, 0), FAILED, 2, False, id="promise was kept"),
    ],
)
def test_new_episode_begins_only_if_the_last_message_may_be_false(alert, problem, episode, is_flapping):
    """In every case, the alert is open afterwards, and keeps its deliveries."""
    reopened = replace(alert.reopened(problem, NOW_MS), raised_ms=0)
    assert reopened == Alert(problem, 0, episode, is_flapping, deliveries=alert.deliveries)
