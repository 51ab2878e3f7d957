"""Which run stands in for one that a parent's new line never owed."""

import pytest

from leader.base.durations import DAY_MS, HOUR_MS
from leader.jobs.waiting.rules import moved_run_ms
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.schedule import Schedule

MIDNIGHT_MS, YESTERDAY = 20_000 * DAY_MS, -24


def lines_at(*hours: int) -> list[GuardedCrontabLine]:
    """Return a line that is due at these full hours."""
    return [GuardedCrontabLine("job", schedule=Schedule("", 1, sum(1 << hour for hour in hours)))]


@pytest.mark.parametrize(
    ("ran_at", "due_at", "child_hours", "counts"),
    [
        pytest.param(2, 3, [5], True, id="an hour later"),
        pytest.param(2, 3, range(24), True, id="hourly child"),
        pytest.param(2, 3, [], True, id="child under a timer"),
        pytest.param(2, 18, [20], True, id="from the night to the evening"),
        pytest.param(YESTERDAY + 23, 1, [5], True, id="past midnight"),
        pytest.param(YESTERDAY + 3, 3, [5], False, id="same time"),
        pytest.param(YESTERDAY + 2, 3, [5], False, id="missed at its old time"),
        pytest.param(YESTERDAY + 4, 1, [5], False, id="moved earlier, which skipped a day"),
        pytest.param(YESTERDAY + 5, 1, [5], False, id="moved away from its child's time"),
        pytest.param(YESTERDAY + 6, 3, [3], True, id="child is due at the new time"),
        pytest.param(3, 3, [5], False, id="ran at its new time"),
    ],
)
def test_only_todays_run_stands_in_for_a_moved_one(ran_at, due_at, child_hours, counts):
    """The times are hours after midnight."""
    tick_ms = MIDNIGHT_MS + ran_at * HOUR_MS + 1000
    parent = JobHistory(("dump", "default"), (JobHistoryEntry("run", "done", "a", 1, tick_ms, tick_ms),))
    found_ms = moved_run_ms(parent, lines_at(due_at), lines_at(*child_hours), MIDNIGHT_MS + due_at * HOUR_MS)
    assert found_ms == (tick_ms if counts else None)


@pytest.mark.parametrize(
    ("prefix", "ran_at_ms"), [(MANUAL_NONCE_PREFIX, 2 * HOUR_MS), ("", -21 * HOUR_MS + 60_000)]
)
def test_manual_or_slightly_delayed_run_shows_no_move(prefix, ran_at_ms):
    """The line is due at 3:00, and yesterday's call may have come a minute late."""
    tick_ms = MIDNIGHT_MS + ran_at_ms
    parent = JobHistory(
        ("dump", "default"), (JobHistoryEntry(f"{prefix}run", "done", "a", 1, tick_ms, tick_ms),)
    )
    assert moved_run_ms(parent, lines_at(3), lines_at(3), MIDNIGHT_MS + 3 * HOUR_MS) is None
