"""The alert for an interrupted run."""

from dataclasses import replace

import pytest

from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.run_details import RunDetails
from leader.model.stop_causes import StopCause
from leader.problems.job_problems import failure_problem
from tests.unit.problems.safeguard_examples import healthy_state


@pytest.mark.parametrize(
    ("cause", "duration_ms", "expected"),
    [
        ("", 0, "or not at all"),
        ("", 13_000, "or not at all"),
        (StopCause.UNSAVED_START, 0, "was not started"),
    ],
)
def test_message_says_that_the_command_may_not_have_run(cause: str, duration_ms: int, expected: str) -> None:
    """A duration proves no start, because it includes the wait for the claim."""
    run = JobHistoryEntry("nonce", "interrupted", "a", 1, 1000, 1000, duration_ms)
    state = replace(healthy_state(), run_details=lambda _key, nonce: RunDetails(nonce, stop_cause=cause))
    assert expected in failure_problem(state, JobHistory(("backup", "default")), run).message
