"""The details of a run that its history entry cannot hold. `job_history/run_control.py` shares them."""

from typing import NamedTuple


class RunDetails(NamedTuple):
    """The details of a run that was retried, stopped or tolerated. They are stored by field position."""

    nonce: str
    attempts: int = 1
    survived_kill: bool = False
    stop_cause: str = ""
    """A `StopCause`, or empty if the run was not stopped or its guard did not say why."""
    time_limit_ms: int = 0
    """The time limit that the run exceeded, if any."""
    is_tolerated: bool = False
    """Whether the run failed below its `LEADER_ALERT_AFTER`, so that it is no problem."""
