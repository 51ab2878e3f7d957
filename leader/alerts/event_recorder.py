"""Alerts for events, which happen once and cannot be detected again later."""

from collections.abc import Iterable, Iterator

from leader.alerts.notification_policy import Alert
from leader.alerts.tables import alert_key
from leader.base import clock
from leader.base.event_bus import AgentEvent
from leader.base.fault_log import FaultLog
from leader.membership.entry import ALERTS, FAILED_PREFIX, NOTIFICATIONS
from leader.membership.registry import NodeRegistry
from leader.model.cluster_state import parse_utc
from leader.model.runs import JobKey
from leader.model.uncertain_runs import ReportedPeriod
from leader.problems.job_problems import WARNING_WINDOW_MS
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem
from leader.records.model import ReplicatedTable


class EventAlertRecorder:
    """Store a shared alert for each report of `is-leader` jobs that may not have run.

    The alert is also how the other nodes learn of the report, so it is stored even if nobody will send it.

    This is not part of the supervised feature, so it also works while alerts are down on this node.
    """

    def __init__(
        self, alerts: ReplicatedTable[Alert], registry: NodeRegistry, *, has_receivers: bool
    ) -> None:
        self._alerts = alerts
        self._registry = registry
        self._has_receivers = has_receivers
        self._faults = FaultLog("the alert for the event %s cannot be stored")

    def on_event(self, event: AgentEvent) -> None:
        """Store the event's alert, if it has one. No exception reaches the publisher."""
        if event["event"] != "runs-uncertain":
            return
        with self._faults.contain("runs-uncertain"):
            problem = Problem(
                ProblemKind.UNCERTAIN_RUNS,
                str(event["reason"]),
                election=str(event["election"]),
                subject=f"{event['term']} {event['until']}",
                jobs=tuple(str(event["jobs"]).split(",")),
                job_count=int(str(event["count"])),
                period_ms=(parse_utc(str(event["since"])), parse_utc(str(event["until"]))),
                label=str(event["location"]),
            )
            # If it stayed open, the first alert command to be configured would get all past events.
            alert = Alert(problem, clock.wall_ms(), is_closed=not self._may_be_sent())
            self._alerts.put(alert_key(problem), alert)

    def _may_be_sent(self) -> bool:
        """Return whether any node may have an alert command."""
        features = {name for _, entry in self._registry.nodes().values() for name in entry.features}
        # A node whose alerts are down does not publish whether it has commands.
        return self._has_receivers or NOTIFICATIONS in features or FAILED_PREFIX + ALERTS in features


def reported_periods(alerts: Iterable[Alert]) -> Iterator[ReportedPeriod]:
    """Yield the reports that the leaders have shared. An agent of 0.8 drops the period when it sends one."""
    for alert in alerts:
        problem = alert.problem
        if problem.kind == ProblemKind.UNCERTAIN_RUNS:
            since_ms, until_ms = problem.period_ms or (0, alert.raised_ms)
            has_more_jobs = bool(since_ms) and problem.job_count > len(problem.jobs)
            yield ReportedPeriod(problem.election, since_ms, until_ms, problem.jobs, has_more_jobs)


def latest_reports_ms(alerts: Iterable[Alert], now_ms: int) -> dict[JobKey, int]:
    """Return when each `is-leader` job was last reported, if that is recent enough for a warning."""
    latest: dict[JobKey, int] = {}
    for alert in alerts:
        problem = alert.problem
        if problem.kind == ProblemKind.UNCERTAIN_RUNS and abs(now_ms - alert.raised_ms) < WARNING_WINDOW_MS:
            for key in ((job, problem.election) for job in problem.jobs):
                latest[key] = max(latest.get(key, 0), alert.raised_ms)
    return latest
