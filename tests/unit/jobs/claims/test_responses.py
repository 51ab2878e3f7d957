"""The response to a call that repeats a failed run."""

import pytest

from leader.jobs.claims.responses import conflict_response
from leader.jobs.claims.tick_claim import JobClaimRequest
from leader.model.runs import RunRecord, RunState

TICK_MS, DURATION_MS = 1_800_000_000_000, 600_000


@pytest.mark.parametrize(
    ("node", "state", "after_end_ms", "code"),
    [
        ("a", RunState.FAILED, 0, "3"),
        ("a", RunState.STOPPED, 44_999, "3"),
        ("a", RunState.FAILED, 45_000, None),
        ("a", RunState.FAILED, -1, None),
        ("b", RunState.FAILED, 5_000, None),
        ("a", RunState.DONE, 5_000, None),
        ("a", RunState.RUNNING, 5_000, None),
    ],
)
def test_exit_code_is_returned_only_on_failed_node_within_45_seconds(
    node: str, state: RunState, after_end_ms: int, code: str | None
) -> None:
    """The time counts from the end of the run, which matters with a long gap."""
    run = RunRecord("upload", "first", state, "a", "default", 7, TICK_MS, duration_ms=DURATION_MS, code=3)
    called_ms = TICK_MS + DURATION_MS + after_end_ms
    request = JobClaimRequest(
        job="upload",
        nonce="second",
        node=node,
        election="default",
        tick_ms=called_ms,
        gap_ms=3_600_000,
        wait_ms=0,
    )
    assert dict(conflict_response(request, "taken", run).headers).get("Leader-Failed-Code") == code
