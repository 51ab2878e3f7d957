"""Past a limit, the alerts invent neither a miss nor the end of a problem."""

from dataclasses import replace

import pytest

from leader.alerts.resolution import find_resolution
from leader.base.durations import MINUTE_MS
from leader.base.steps import run_at_once
from leader.jobs.missed_runs import schedule_check
from leader.jobs.missed_runs.schedule_check import DueRun, MissedRunCheckpoint, check_schedule
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.node_cron import NodeCronSnapshot
from leader.problems.kinds import ProblemKind
from leader.problems.model import AlertResolution, Problem
from tests.simulation.alert_cluster import AlertCluster, CronEntry


@pytest.mark.parametrize(
    ("job", "new_run", "limit_warning", "expected"),
    [
        ("scheduled", None, "", None),
        ("timer", None, "full", None),
        ("timer", None, "", AlertResolution.REMOVED),
        ("scheduled", "running", "full", None),
        ("scheduled", "done", "full", AlertResolution.RECOVERED),
    ],
)
def test_alert_of_evicted_job_stays_open_until_it_has_a_result(
    job: str, new_run: str | None, limit_warning: str, expected: AlertResolution | None
) -> None:
    """`new_run` is the state of a run after the eviction."""
    state, key = AlertCluster([CronEntry("scheduled", 1)]).state("a"), (job, "default")
    run = JobHistoryEntry("n", new_run or "", "a", 1, state.now_ms, state.now_ms)
    jobs = {key: JobHistory(key, (run,))} if new_run else {}
    problem = Problem(ProblemKind.FAILED, "", election="default", job=job, at_ms=state.now_ms - MINUTE_MS)
    assert find_resolution(replace(state, jobs=jobs, limit_warning=limit_warning), problem) == expected


def test_rollout_with_too_many_deferred_runs_reports_no_miss(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every job keeps a deferred run, so a real miss is still reported after the drift period."""
    lines = [CronEntry(f"job-{number}", 1) for number in range(3)]
    monkeypatch.setattr(schedule_check, "MAX_LINES", len(lines))
    monkeypatch.setattr(schedule_check, "MAX_JOBS", 2 * len(lines))
    cluster = AlertCluster([CronEntry("old", daily_at=600)], "ab")
    cluster.install("b", lines)
    checkpoint = MissedRunCheckpoint(cluster.now_ms)
    state = replace(cluster.state("a"), now_ms=cluster.now_ms + 8 * MINUTE_MS)
    missed, checkpoint = run_at_once(check_schedule(state, "default", checkpoint))
    assert missed == []
    assert len(checkpoint.deferred) <= 2 * len(lines)
    assert {run.job for run in checkpoint.deferred} == {f"job-{number}" for number in range(3)}


def test_alert_of_evicted_job_is_resolved_once_its_line_is_removed() -> None:
    """The job never runs again, so no result could resolve the alert."""
    state, key = AlertCluster([CronEntry("other", 1)]).state("a"), ("removed", "default")
    state = replace(state, jobs={}, limit_warning="full", removed_jobs={key})
    problem = Problem(ProblemKind.FAILED, "", election="default", job="removed")
    assert find_resolution(state, problem) == AlertResolution.REMOVED


@pytest.mark.parametrize("is_deferred", [False, True])
def test_schedule_check_does_not_list_all_lines_for_each_missed_run(
    monkeypatch: pytest.MonkeyPatch, *, is_deferred: bool
) -> None:
    """With 2,000 missed runs, that would block the event loop for seconds."""
    lines = [CronEntry(f"job-{number}", 1) for number in range(50)]
    cluster = AlertCluster(lines, "ab")
    due_ms = cluster.now_ms + 2 * MINUTE_MS
    state = replace(cluster.state("a"), now_ms=due_ms + schedule_check.CALL_TIMEOUT_MS)
    checkpoint = MissedRunCheckpoint(due_ms - 1)
    if is_deferred:
        checkpoint = MissedRunCheckpoint(due_ms, tuple(DueRun(line.job, due_ms) for line in lines))
    listings, list_lines = [], NodeCronSnapshot.lines
    monkeypatch.setattr(NodeCronSnapshot, "lines", lambda *args: listings.append(args) or list_lines(*args))
    missed, checkpoint = run_at_once(check_schedule(state, "default", checkpoint))
    assert len(checkpoint.deferred if is_deferred else missed) == len(lines)
    assert len(listings) <= len(state.inventories)
