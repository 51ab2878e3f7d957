"""The cause that a guard reports for each reason to stop its command."""

import pytest

from leader.api import lease_policy
from leader.api.lease_policy import REASON_TIME_LIMIT, JobStopPolicy
from leader.guards import foreground, supervisor
from leader.model.stop_causes import StopCause, cause_of

NAMES = vars(lease_policy) | vars(foreground) | vars(supervisor)
REASONS = {name: text for name, text in NAMES.items() if "REASON_" in name}
del REASONS["REASON_DRAIN"]  # a drain never stops a run of `leader once`


@pytest.mark.parametrize("name", REASONS)
def test_each_stop_reason_has_a_cause(name: str) -> None:
    """Otherwise its alert would not say why the run was stopped."""
    assert cause_of(REASONS[name])


def test_new_term_is_reported_as_lost_leadership() -> None:
    """The reason contains the term."""
    policy = JobStopPolicy(0, lease_ns=1000, term=7)
    policy.record_response(1, term=8)
    assert cause_of(policy.stop_reason) == StopCause.LEADERSHIP_LOST


@pytest.mark.parametrize(
    ("first", "cause"), [(REASON_TIME_LIMIT, StopCause.TIME_LIMIT), ("", StopCause.SURVIVOR)]
)
def test_surviving_process_does_not_replace_the_first_cause(monkeypatch, first: str, cause: str) -> None:
    """The supervisor appends it to the reason."""
    monkeypatch.setattr(supervisor.processes, "kill_all", lambda _group: False)
    policy = JobStopPolicy(0, lease_ns=1000)
    policy.end(first)
    supervisor.JobSupervisor(policy, None)._kill()
    assert cause_of(policy.stop_reason) == cause
    assert policy.stop_reason.endswith(supervisor.REASON_SURVIVOR)
