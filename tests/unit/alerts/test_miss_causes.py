"""The cause that the alert for a missed run names."""

from dataclasses import replace

import pytest

from leader.alerts.job_problems import failure_problem
from leader.base.clock import utc_iso
from leader.base.snapshot import LeadershipPeriodView
from leader.job_history.history import JobHistory, JobHistoryEntry
from tests.unit.safeguards.examples import healthy_state


@pytest.mark.parametrize(
    ("cause", "delay_ms", "is_cron_running", "expected"),
    [
        ("handed-over", 2_000, True, " (a ended it)"),
        ("handed-over", 56_000, True, ""),
        ("handed-over", 56_000, False, " (cron is not running on a)"),
        ("unfit", 56_000, True, " (a ended it)"),
    ],
)
def test_end_of_leadership_is_named_only_if_it_explains_the_miss(
    cause: str, delay_ms: int, expected: str, *, is_cron_running: bool
) -> None:
    """A later step-down does not, but a fault that was noticed later does."""
    state = healthy_state()
    tick_ms, node = state.now_ms + 60_000, state.inventories["a"]
    period = LeadershipPeriodView(
        "default",
        1,
        "a",
        utc_iso(state.now_ms),
        utc_iso(tick_ms + delay_ms),
        0,
        cause,
        "this node ended it",
        0,
    )
    inventories = {"a": replace(node, status=replace(node.status, cron_running=is_cron_running))}
    state = replace(state, leaderships=lambda: [period], inventories=inventories)
    run = JobHistoryEntry("nonce", "missed", "", 0, tick_ms, tick_ms)
    message = failure_problem(state, JobHistory(("sync", "default")), run).message
    assert message == f"sync was missed while a led{expected}"
