"""The agent's rules for whether a failed run may make another attempt."""

from dataclasses import replace

import pytest

from leader.jobs.history.retry_rules import RetryConditions, retry_denial_reason
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import JobDisableRecord

KEY, TERM, TICK_MS = ("backup", "default"), 7, 1_800_000_000_000
RUN = JobHistoryEntry("own", "running", "a", TERM, TICK_MS, TICK_MS, gap_ms=45_000)
ALLOWED = RetryConditions(JobHistory(KEY, (RUN,)), TERM)


def disabled_since(since_ms: int) -> RetryConditions:
    """Return the conditions of a job that was disabled at this time."""
    return replace(ALLOWED, disable=JobDisableRecord(since_ms, None, "", "root", "b"))


@pytest.mark.parametrize(
    ("conditions", "reason"),
    [
        (replace(ALLOWED, is_stop_requested=True), "stopped"),
        (disabled_since(TICK_MS + 1), "disabled"),
        (disabled_since(TICK_MS - 1), "disabled"),
        (replace(ALLOWED, leader_term=None), "lost the leadership"),
        (replace(ALLOWED, leader_term=TERM + 1), "lost the leadership"),
        (replace(ALLOWED, is_awaited_by_drain=True), "handing over"),
    ],
)
def test_retry_is_denied_with_reason(conditions: RetryConditions, reason: str) -> None:
    """Each condition alone is enough."""
    assert retry_denial_reason(RUN, ALLOWED) == ""
    assert reason in retry_denial_reason(RUN, conditions)


def test_manual_run_is_retried_unless_job_was_disabled_after_its_start() -> None:
    """An operator may run a disabled job."""
    manual = RUN._replace(nonce=f"{MANUAL_NONCE_PREFIX}1")
    assert retry_denial_reason(manual, disabled_since(TICK_MS - 1)) == ""
    assert "disabled" in retry_denial_reason(manual, disabled_since(TICK_MS + 1))


@pytest.mark.parametrize(
    ("state", "after_ms", "is_denied"),
    [
        ("running", 60_000, True),
        ("done", 60_000, True),
        ("interrupted", 60_000, True),
        ("running", -60_000, False),
        ("skipped", 60_000, False),
        ("missed", 60_000, False),
        ("taken", 100, False),
        ("interrupted", 100, False),
        ("running", 100, True),
    ],
)
def test_only_later_start_prevents_retry(state: str, after_ms: int, *, is_denied: bool) -> None:
    """Skipped and missed runs, and other claims of the same tick, have not done the job's work."""
    other = JobHistoryEntry("other", state, "b", TERM, TICK_MS + after_ms, TICK_MS + after_ms)
    conditions = replace(ALLOWED, history=JobHistory(KEY, (other, RUN)))
    assert bool(retry_denial_reason(RUN, conditions)) == is_denied


def test_earlier_run_dated_in_future_does_not_prevent_retry() -> None:
    """After a wrong clock, the history's order decides."""
    future_ms = TICK_MS + 3_600_000
    earlier = JobHistoryEntry("earlier", "done", "b", TERM, future_ms, future_ms)
    history = JobHistory(KEY, (RUN._replace(order_ms=future_ms + 1), earlier))
    assert retry_denial_reason(RUN, replace(ALLOWED, history=history)) == ""


def test_later_run_that_still_waits_does_not_prevent_retry() -> None:
    """It may be waiting for this run's lock."""
    waiting = JobHistoryEntry("waiting", "running", "a", TERM, TICK_MS + 60_000, TICK_MS + 60_000)
    conditions = replace(ALLOWED, history=JobHistory(KEY, (waiting, RUN)), waiting_nonces={"waiting"})
    assert retry_denial_reason(RUN, conditions) == ""
