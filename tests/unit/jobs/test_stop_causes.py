"""The cause that a guard reports for each reason to stop its command."""

import pytest

from leader.api import lease_policy
from leader.api.lease_policy import REASON_TIME_LIMIT, JobStopPolicy
from leader.jobs import foreground, supervisor
from leader.jobs.claimed_run import stop_cause
from leader.model.stop_causes import StopCause

NAMES = vars(lease_policy) | vars(foreground) | vars(supervisor)
REASONS = {name: text for name, text in NAMES.items() if "REASON_" in name}
del REASONS["REASON_DRAIN"]  # a drain never stops a run of `leader once`


@pytest.mark.parametrize("name", REASONS)
def test_each_stop_reason_has_a_cause(name: str) -> None:
    """Otherwise its alert would not say why the run was stopped."""
    assert stop_cause(REASONS[name])


def test_new_term_is_reported_as_lost_leadership() -> None:
    """The reason contains the term."""
    policy = JobStopPolicy(0, lease_ns=1000, term=7)
    policy.record_response(1, term=8)
    assert stop_cause(policy.stop_reason) == StopCause.LEADERSHIP_LOST


def test_surviving_process_does_not_replace_the_first_cause() -> None:
    """The supervisor appends it to the reason."""
    assert stop_cause(f"{REASON_TIME_LIMIT}; {supervisor.REASON_SURVIVOR}") == StopCause.TIME_LIMIT
