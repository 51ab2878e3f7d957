"""The outage behind a missed run: a period without a leader, and the runs that it cost.

It is derived from this node's leadership history and from the job histories, and is used only in messages.
"""

from collections.abc import Iterator
from typing import NamedTuple

from leader.base.snapshot import LeadershipPeriodView
from leader.base.steps import Steps
from leader.model.cluster_state import ClusterState, parse_utc
from leader.model.job_history import JobHistory
from leader.model.job_status import LateRunOutcome
from leader.model.runs import RunState

MAX_FAILOVER_LEASES = 2
"""A shorter time without a leader is a failover, not an outage."""
CALL_DELAY_MS = 5_000
"""A run that was due this long before the last sign of a leader may have been called after it."""
INTERRUPTED = "interrupted"
FORECAST_LABELS: dict[str, str] = {
    LateRunOutcome.STARTS: "will start late",
    LateRunOutcome.WAITS: "waiting to start late",
}


class Outage(NamedTuple):
    """A period without a leader. It began between `earliest_ms` and `latest_ms`, and ended at `until_ms`."""

    earliest_ms: int
    latest_ms: int
    until_ms: int
    jobs: dict[str, list[str]]
    """The names of the jobs that it interrupted, and of those with a forecast, by label."""

    def covers(self, at_ms: int) -> bool:
        """Return whether a run that was due at this time fell into the outage."""
        return self.overlaps(at_ms, at_ms)

    def overlaps(self, started_ms: int, ended_ms: int) -> bool:
        """Return whether a run with these times was active during the outage."""
        return self.earliest_ms - CALL_DELAY_MS <= ended_ms and started_ms < self.until_ms


def find_outage(state: ClusterState, election: str, at_ms: int) -> Steps[Outage | None]:
    """Return the outage of an election that included the time `at_ms`, if there was one and it is over.

    It lies between two periods of leadership: the last that began by `at_ms`, and the one after that.
    """
    periods = [period for period in state.leaderships() if period.election == election]  # newest first
    later = [period for period in periods if parse_utc(period.began) > at_ms]
    if not later or len(later) == len(periods):  # it is not over, or this node knows no leader before it
        return None
    following, previous = later[-1], periods[len(later)]
    # Other nodes may have led while this node was down, and their scheduled starts prove it. If this node saw
    # no leader from 1:00 to 3:00, but another node started a run at 2:30, the outage began at 2:30 or later.
    last_start_ms = yield from _last_start_before(state, following)
    # If the previous period has no recorded end, no time without a leader is known, and this finds no outage.
    earliest_ms = max(parse_utc(previous.ended or following.began), last_start_ms)
    outage = Outage(earliest_ms, earliest_ms, parse_utc(following.began), {})
    is_failover = outage.until_ms - earliest_ms <= MAX_FAILOVER_LEASES * state.view.lease_ms
    if is_failover or not outage.covers(at_ms):
        return None
    # Collect the affected jobs, and the earliest run that the outage cost. A late run was missed at first.
    first_loss_ms = at_ms
    for key in sorted(state.jobs):
        with state.isolate_job(key):
            job = state.jobs[key]
            for label in dict.fromkeys(_labels(state, job, outage)):  # each label once for a job
                outage.jobs.setdefault(label, []).append(key[0])
            misses = (run.tick_ms for run in job.runs if run.state == RunState.MISSED or run.is_late)
            first_loss_ms = min((first_loss_ms, *filter(outage.covers, misses)))
        yield
    # An agent that was down itself knows only that the outage had begun by the first lost run.
    was_observed = earliest_ms >= state.started_ms
    return outage if was_observed else outage._replace(latest_ms=max(earliest_ms, first_loss_ms))


def _last_start_before(state: ClusterState, leadership: LeadershipPeriodView) -> Steps[int]:
    """Return the time of the last scheduled start in the election's earlier terms, or 0."""
    last_ms = 0
    for key in state.jobs:
        with state.isolate_job(key):
            runs = state.jobs[key].runs if key[1] == leadership.election else ()
            starts = (run.started_ms for run in runs if run.is_scheduled_start and run.term < leadership.term)
            last_ms = max((last_ms, *starts))
        yield
    return last_ms


def _labels(state: ClusterState, job: JobHistory, outage: Outage) -> Iterator[str]:
    """Yield a label for each run of the job that the outage interrupted, or that may start late."""
    for run in job.runs:
        if run.state == RunState.MISSED and outage.covers(run.tick_ms):
            forecast = state.late_run_forecast(job.key)
            # A forecast is about the job's latest miss, which may have come after the outage.
            # A run that stays missed has no label.
            if forecast and outage.covers(forecast.tick_ms) and forecast.outcome in FORECAST_LABELS:
                yield FORECAST_LABELS[forecast.outcome]
        elif run.state == RunState.INTERRUPTED and outage.overlaps(run.started_ms, run.wall_end_ms):
            yield INTERRUPTED
