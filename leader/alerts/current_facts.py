"""The facts that a notification gets when it is sent, which may be long after its alert was stored."""

from collections.abc import Container, Sequence
from dataclasses import replace

from leader.alerts.notification_policy import Notification
from leader.alerts.resolution import find_resolution
from leader.base.steps import Steps
from leader.model.cluster_state import ClusterState
from leader.model.job_status import LateRunForecast
from leader.problems.kinds import FAILURE_KINDS, ProblemKind
from leader.problems.model import AlertResolution, Problem
from leader.problems.outages import INTERRUPTED, find_outage


def with_current_facts(
    state: ClusterState, notifications: Sequence[Notification], detected: Container[tuple[str, ...]]
) -> Steps[list[Notification]]:
    """Add each notification's outage, its current forecast, and the end of its job's failure.

    `detected` has the keys of the current problems.
    """
    updated, outage_times = list(notifications), [0] * len(notifications)
    for index, notification in enumerate(notifications):
        problem = notification.alert.problem
        with state.isolate_job(problem.job_key):
            if problem.kind in FAILURE_KINDS and problem.key not in detected:
                updated[index] = _with_resolution(state, notification)
            updated[index] = _with_current_forecast(state, updated[index])
            outage_times[index] = _possible_outage_ms(state, notification)
        yield
    return (yield from _with_outage(state, updated, outage_times)) if any(outage_times) else updated


def _with_outage(
    state: ClusterState, notifications: list[Notification], times_ms: list[int]
) -> Steps[list[Notification]]:
    """Add an outage, a period without a leader, to the notifications that it explains.

    `times_ms` has a time for each notification at which an outage would explain it, or 0.
    """
    # The search visits every job, so it is made only for the latest time. A lost majority names no election,
    # because it stops all of them, so the first one stands in.
    latest = notifications[times_ms.index(max(times_ms))].alert.problem
    outage = yield from find_outage(state, latest.election or state.view.elections[0].election, max(times_ms))
    if outage is None:
        return notifications
    interrupted = set(outage.jobs.get(INTERRUPTED, ()))
    shown_jobs = {label: state.job_names.all_shown(jobs) for label, jobs in outage.jobs.items()}
    # A power cut from 02:00 to 02:40 explains the miss of 02:30. It also explains the interrupted run of
    # 01:50, whose time is before the outage, so that one is found by its job. Its recovery needs no cause.
    for index, notification in enumerate(notifications):
        problem = notification.alert.problem
        was_interrupted = problem.kind == ProblemKind.INTERRUPTED and notification.reports_problem
        if outage.covers(times_ms[index]) or (was_interrupted and problem.job in interrupted):
            notifications[index] = notification._replace(outage=outage._replace(jobs=shown_jobs))
    return notifications


def forecast_of(state: ClusterState, problem: Problem) -> LateRunForecast | None:
    """Return whether the run of a problem will start late, if it is a miss that may be caught up."""
    if problem.kind != ProblemKind.MISSED:
        return None
    forecast = state.late_run_forecast(problem.job_key)
    # An undelivered alert may be about an earlier miss.
    return forecast if forecast is not None and forecast.tick_ms <= problem.at_ms else None


def _with_current_forecast(state: ClusterState, notification: Notification) -> Notification:
    alert, problem = notification.alert, notification.alert.problem
    if alert.resolution and problem.kind == ProblemKind.INTERRUPTED:  # no rerun is expected any more
        problem = replace(problem, note="", variant="")
    elif problem.kind == ProblemKind.MISSED:  # its `detail` says whether it will start late
        forecast = None if alert.resolution else forecast_of(state, problem)
        problem = replace(problem, detail=forecast.describe() if forecast else "")
    return notification._replace(alert=replace(alert, problem=problem))


def _with_resolution(state: ClusterState, notification: Notification) -> Notification:
    # No alert is resolved in the first minute after an outage, although its job may have succeeded.
    alert = notification.alert
    if alert.resolution or not (resolution := find_resolution(state, alert.problem)):
        return notification
    alert = alert.resolved(resolution, state.now_ms)
    # A job may only look removed, because the other nodes' crontabs have not arrived yet.
    is_final = alert.is_healed and resolution is not AlertResolution.REMOVED
    return notification._replace(alert=alert, is_final=notification.is_final or is_final)


def _possible_outage_ms(state: ClusterState, notification: Notification) -> int:
    """Return a time at which an outage would explain the notification, or 0."""
    alert, problem = notification.alert, notification.alert.problem
    if problem.properties.is_outage:
        return alert.raised_ms if alert.resolution else 0
    is_new_miss = problem.kind == ProblemKind.MISSED and notification.reports_problem
    return lost_run_ms(state, problem) if is_new_miss or problem.kind == ProblemKind.LATE_START else 0


def lost_run_ms(state: ClusterState, problem: Problem) -> int:
    """Return when a problem's run was missed or interrupted, or 0 if that is no longer known."""
    if problem.kind != ProblemKind.LATE_START:
        return problem.at_ms
    job = state.jobs.get(problem.job_key)
    run = job.find(problem.run) if job else None
    return run.tick_ms if run else 0
