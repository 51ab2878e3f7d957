"""The alert for a run that `leader` stopped."""

from leader.alerts.job_problems import failure_problem
from leader.job_history.history import JobHistory, JobHistoryEntry
from tests.unit.safeguards.examples import healthy_state


def test_stopped_run_is_described_by_its_duration_and_not_by_exit_code_75() -> None:
    """The job did not return that code."""
    run = JobHistoryEntry("nonce", "stopped", "a", 1, 1000, 1000, duration_ms=3020, code=75)
    problem = failure_problem(healthy_state(), JobHistory(("slow", "default")), run)
    assert problem.message == "slow was stopped on a after 3s, at its time limit or on loss of leadership"
