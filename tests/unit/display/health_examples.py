"""A healthy cluster, jobs with a given last run, and the verdict on them."""

from dataclasses import replace

from leader.base.snapshot import (
    ClusterStatusView,
    ElectionView,
    JobView,
    RunView,
    StallOrClockJumpView,
)
from leader.problems.verdict import Verdict
from tests.support.derived import report_from_status
from tests.unit.display.examples import CLUSTER, UNANIMOUS, instance

MINUTE_MS = 60_000
ALL_UP = tuple(instance(name) for name in "abcde")
ALL_HEALTHY = replace(
    CLUSTER, tolerates=2, verdict="5 of 5 instances answer; 2 more may fail", instances=ALL_UP
)


def verdict_of(
    view: ClusterStatusView = ALL_HEALTHY,
    elections: tuple[ElectionView, ...] = (UNANIMOUS,),
    jobs: tuple[JobView, ...] = (),
    incidents: tuple[StallOrClockJumpView, ...] = (),
) -> Verdict:
    """Return the verdict on a status."""
    view = replace(view, elections=elections)
    return Verdict(view, report_from_status(view, jobs, incidents, 1_800_000_000_000))


def recovered(*jobs: JobView) -> JobView:
    """Return a job with these jobs' runs and a later success."""
    return job("done", 0, more=tuple(*other.runs for other in jobs))


def job(state: str, ms_ago: int, *, more: tuple[RunView, ...] = ()) -> JobView:
    """Build a job whose last run has this state and age."""
    run = RunView("2026-01-31T12:00:00Z", state, "web-1", 1, ms_ago, None, None)
    return JobView("report", "default", 0, 0, (run, *more))
