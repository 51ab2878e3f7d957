"""The wording of the events and reports about lost runs."""

import logging
from collections.abc import Sequence

from leader.base import clock
from leader.base.event_bus import AgentEventBus
from leader.base.plurals import list_names
from leader.jobs.missed_runs.gaps import LeaderlessPeriod
from leader.model.cluster_state import parse_utc
from leader.model.cron_readiness import CronReadiness
from leader.model.inventory import GuardedCrontabLine
from leader.model.runs import JobKey
from leader.model.uncertain_runs import (
    UNCERTAIN_RUN_CAVEAT,
    UNCERTAIN_RUNS_CAVEAT,
    PossiblyMissedRunsReport,
    ReportedPeriod,
)

MAX_LISTED_JOBS = 20
MAX_DESCRIBED_JOBS = 3
MAX_EVENT_JOBS = 200
"""Each job in the event gets a warning. An alert stores no more names."""
_INTERRUPTIONS: dict[CronReadiness | None, str] = {
    CronReadiness.NO_LINES: "had no crontab",
    CronReadiness.NO_COMMAND: "lacked the leader command",
}


def describe_change(election: str, period: LeaderlessPeriod) -> str:
    """Describe a period that ended with a new leadership."""
    since = clock.utc_iso(period.since_ms)
    cause = f"{period.previous} was last seen leading {election} at {since}"
    if period.cron_fault is not None:
        cause = f"{period.cron_fault.describe(period.previous, election)}, possibly since {since}"
    return f"{cause}, and {period.successor} led from {clock.utc_iso(period.until_ms)}"


def describe_interruption(period: LeaderlessPeriod) -> str:
    """Describe a period that ended when the leader's cron recovered."""
    fault = _INTERRUPTIONS.get(period.cron_fault, "was not running")
    since, until = clock.utc_iso(period.since_ms), clock.utc_iso(period.until_ms)
    return f"cron on the leader {period.previous} {fault} at some time between {since} and {until}"


def describe_ignored_file(period: LeaderlessPeriod, runs: Sequence[GuardedCrontabLine]) -> str:
    """Describe a period in which the leader's cron ignored the files of these lines."""
    since, until = clock.utc_iso(period.since_ms), clock.utc_iso(period.until_ms)
    files = list_names(sorted({run.file for run in runs}))
    return f"cron on the leader {period.previous} ignored {files} between {since} and {until}"


def describe_unconfirmed(election: str, period: LeaderlessPeriod) -> str:
    """Describe a period whose runs no leader has confirmed."""
    since, until = clock.utc_iso(period.since_ms), clock.utc_iso(period.until_ms)
    return (
        f"no node is known to have led {election} with a running cron "
        f"between {since} ({period.previous}) and {until} ({period.successor})"
    )


def build_report(
    election: str, period: LeaderlessPeriod, runs: Sequence[GuardedCrontabLine], cause: str
) -> PossiblyMissedRunsReport:
    """Build the report on the runs that were due in a period."""
    since, until = clock.utc_iso(period.since_ms), clock.utc_iso(period.until_ms)
    lines = ", ".join(f"{run.job} ({run.location})" for run in runs[:MAX_DESCRIBED_JOBS])
    if len(runs) > MAX_DESCRIBED_JOBS:
        lines += f" and {len(runs) - MAX_DESCRIBED_JOBS} more"
    caveat = UNCERTAIN_RUN_CAVEAT if len(runs) == 1 else UNCERTAIN_RUNS_CAVEAT
    message = f"{lines} may not have run: {cause}; {caveat}"
    jobs = tuple(run.job for run in runs[:MAX_LISTED_JOBS])
    return PossiblyMissedRunsReport(election, since, until, period.previous, period.successor, jobs, message)


def reported_period(report: PossiblyMissedRunsReport) -> ReportedPeriod:
    """Return the period and the jobs of one of this node's reports. A damaged one covers no time."""
    try:
        since_ms, until_ms = parse_utc(report.since), parse_utc(report.until)
    except ValueError:
        since_ms = until_ms = 0
    return ReportedPeriod(
        report.election, since_ms, until_ms, report.jobs, len(report.jobs) >= MAX_LISTED_JOBS
    )


def publish_missed_run(event_bus: AgentEventBus, key: JobKey, due_ms: int) -> None:
    """Publish the event about a `once` run that no node called."""
    message, due = "no node called a scheduled run", clock.utc_iso(due_ms)
    event_bus.publish("job-missed", message, level=logging.WARNING, job=key[0], election=key[1], due=due)


def publish_uncertain_runs(
    event_bus: AgentEventBus, report: PossiblyMissedRunsReport, runs: Sequence[GuardedCrontabLine], term: int
) -> None:
    """Publish the event about `is-leader` runs that may be lost. `term` is the new leader's."""
    event_bus.publish(
        "runs-uncertain",
        "scheduled jobs may not have run",
        level=logging.WARNING,
        election=report.election,
        term=term,
        since=report.since,
        until=report.until,
        previous=report.previous,
        jobs=",".join(run.job for run in runs[:MAX_EVENT_JOBS]),
        count=len(runs),
        location=min(runs, key=lambda line: line.schedule.runs_per_month).location,
        reason=report.message,
    )
