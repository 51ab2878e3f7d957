"""What a receiver is told next, if an alert has changed while its command ran."""

from dataclasses import replace

from leader.alerts.notification_policy import Alert, Notification, pending_notification
from leader.base.durations import HOUR_MS
from leader.problems.model import AlertResolution, Problem

NOW_MS = 10 * HOUR_MS
FAILING = Alert(Problem("failed", "pay failed", job="pay", run="first"), NOW_MS)
ALARM = Notification(FAILING, reports_problem=True, is_final=False)
HEALED = Notification(
    FAILING.resolved(AlertResolution.RECOVERED, NOW_MS), reports_problem=True, is_final=True
)


def deliver(notification, stored):
    """Return the alert after the delivery of a notification has been recorded."""
    return notification.reconcile(stored).delivered("pager", notification.delivery_record(NOW_MS), ["pager"])


def test_alert_that_is_withdrawn_during_its_alarm_opens_again():
    """It can then be resolved, and its receiver gets a recovery."""
    alert = deliver(ALARM, FAILING.withdrawn(0))
    assert (alert.is_closed, alert.resolution, alert.episode) == (False, None, 1)
    assert pending_notification(alert, "pager", NOW_MS) is None


def test_failure_during_the_report_of_a_success_gets_a_new_alarm():
    """The job is flapping, so its next recovery waits."""
    alert = deliver(HEALED, replace(FAILING, problem=replace(FAILING.problem, run="second")))
    assert (alert.problem.run, alert.episode, alert.is_flapping) == ("second", 2, True)
    assert pending_notification(alert, "pager", NOW_MS) == Notification(alert, True, False)


def test_success_that_only_the_message_had_is_stored():
    """An alert that is closed without a resolution would get no line in the log."""
    alert = deliver(HEALED, FAILING)
    assert (alert.is_closed, alert.resolution) == (True, AlertResolution.RECOVERED)


def test_resolution_during_an_alarm_is_kept():
    """The receiver still needs the recovery."""
    alert = deliver(ALARM, HEALED.alert)
    assert pending_notification(alert, "pager", NOW_MS + HOUR_MS) == Notification(alert, False, True)
