"""A job outside the crontabs counts only while it recurs."""

from leader.base.durations import MINUTE_NS
from leader.jobs.cron_failover.external_jobs import (
    MAX_CALLERS,
    MAX_EXPIRY_NS,
    MAX_EXTERNAL_JOBS,
    ExternalJob,
    record_caller,
    record_own_call,
    recurring_jobs,
)


def test_job_recurs_from_its_second_call_for_three_intervals() -> None:
    """A trial command that was repeated a minute later expires after three more."""
    jobs: dict[str, ExternalJob] = {}
    record_own_call(jobs, "trial", 0)
    assert not recurring_jobs(jobs, 0)
    record_own_call(jobs, "trial", MINUTE_NS)
    assert recurring_jobs(jobs, 4 * MINUTE_NS - 1) == {"trial": ()}
    assert not recurring_jobs(jobs, 4 * MINUTE_NS)


def test_rare_job_expires_after_eight_days() -> None:
    """Three intervals could be months."""
    job = ExternalJob(0, 4 * MAX_EXPIRY_NS)
    assert (job.recurs(MAX_EXPIRY_NS - 1), job.recurs(MAX_EXPIRY_NS)) == (True, False)


def test_jobs_and_callers_are_limited_and_a_recurring_job_is_kept() -> None:
    """Announcements add no jobs."""
    jobs = {"timer": ExternalJob(0, MINUTE_NS)}
    for number in range(MAX_EXTERNAL_JOBS + 10):
        record_own_call(jobs, f"task-{number}", number)
        record_caller(jobs, ["timer", "unknown"], f"node-{number}")
    assert (len(jobs), len(jobs["timer"].callers), "unknown" in jobs) == (
        MAX_EXTERNAL_JOBS,
        MAX_CALLERS,
        False,
    )
