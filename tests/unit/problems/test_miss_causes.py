"""The cause that the alert for a missed run names."""

from dataclasses import replace

import pytest

from leader.base.clock import utc_iso
from leader.base.snapshot import LeadershipPeriodView, StallOrClockJumpView
from leader.model.cluster_state import ClusterState
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.problems.job_problems import failure_problem
from tests.unit.problems.safeguard_examples import healthy_state, with_view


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
    state = replace(state, now_ms=tick_ms + 60_000, leaderships=lambda: [period], inventories=inventories)
    run = JobHistoryEntry("nonce", "missed", "", 0, tick_ms, tick_ms)
    message = failure_problem(state, JobHistory(("sync", "default")), run).message
    assert message == f"sync was missed while a led{expected}"


def miss_message(state: ClusterState, age_ms: int) -> str:
    """Return the alert for a miss that node b recorded with a time this long ago."""
    tick_ms = state.now_ms - age_ms
    run = JobHistoryEntry("nonce", "missed", "b", 0, tick_ms, tick_ms)
    return failure_problem(state, JobHistory(("sync", "default")), run).message


@pytest.mark.parametrize(("ahead_s", "is_named"), [(45, True), (-3600, True), (44, False), (None, False)])
def test_miss_names_a_clock_that_is_wrong_by_the_gap(ahead_s: int | None, *, is_named: bool) -> None:
    """A smaller error still matches the calls of one run."""
    state = healthy_state()
    nodes = tuple(replace(node, ahead_s=ahead_s if node.name == "b" else 0) for node in state.view.nodes)
    assert ("clock of" in miss_message(with_view(state, nodes=nodes), 60_000)) is is_named


def test_miss_in_the_future_names_the_clock_of_its_node() -> None:
    """That clock may be right again by now."""
    assert "clock of b" in miss_message(healthy_state(), -3_600_000)


@pytest.mark.parametrize(
    ("kind", "duration_ms", "age_ms", "is_named"),
    [
        ("clock-jumped", 600_000, 300_000, True),
        ("clock-jumped", 600_000, 900_000, False),
        ("clock-jumped", 5_000, 30_000, False),
        ("frozen", 600_000, 300_000, False),
    ],
)
def test_miss_names_a_large_clock_step_that_passed_over_it(
    kind: str, duration_ms: int, age_ms: int, *, is_named: bool
) -> None:
    """An earlier miss, a small step and a freeze are not blamed on the clock."""
    state = healthy_state()
    incident = StallOrClockJumpView(kind, utc_iso(state.now_ms), 0, duration_ms, "the wall clock jumped")
    assert ("clock" in miss_message(replace(state, incidents=[incident]), age_ms)) is is_named
