"""The alert for a run that `leader` stopped."""

from dataclasses import replace

import pytest

from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.run_details import RunDetails
from leader.model.stop_causes import MAX_STOP_CAUSE_CHARS, StopCause
from leader.problems.job_problems import STOP_EXPLANATIONS, failure_problem
from leader.problems.unstarted_runs import UNSTARTED_CAUSES
from tests.unit.problems.safeguard_examples import healthy_state


@pytest.mark.parametrize(
    ("cause", "time_limit_ms", "expected"),
    [
        (StopCause.TIME_LIMIT, 3000, "slow exceeded its 3s limit on a"),
        (
            StopCause.LEADERSHIP_LOST,
            0,
            "slow was stopped on a after 13s because the node lost its leadership",
        ),
        ("", 0, "slow was stopped on a after 13s"),
        ("from-newer-release", 0, "slow was stopped on a after 13s"),
    ],
)
def test_message_names_only_a_reported_cause(cause: str, time_limit_ms: int, expected: str) -> None:
    """The duration includes the grace period, so it is not the limit. The exit code is not the job's."""
    run = JobHistoryEntry("nonce", "stopped", "a", 1, 1000, 1000, duration_ms=13_020, code=75)
    details = {(("slow", "default"), "nonce"): RunDetails("nonce", 1, False, cause, time_limit_ms)}
    state = replace(healthy_state(), run_details=lambda key, nonce: details[key, nonce])
    assert failure_problem(state, JobHistory(("slow", "default")), run).message == expected


def test_each_cause_has_a_wording_and_fits_its_length_limit() -> None:
    """The agent would reject a result with a longer cause."""
    causes = {value for name, value in vars(StopCause).items() if name.isupper()}
    assert causes == {
        StopCause.TIME_LIMIT,
        StopCause.UNSAVED_START,
        StopCause.CTRL_C,
        *UNSTARTED_CAUSES,
        *STOP_EXPLANATIONS,
    }
    assert max(map(len, causes)) <= MAX_STOP_CAUSE_CHARS
