"""The earlier run for which a late run waits."""

import pytest

from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.jobs.catch_up.ordering import EarlierRun, blocking_run

DUMP_MS, UPLOAD_MS = 2 * HOUR_MS, 2 * HOUR_MS + 30 * MINUTE_MS
NOW_MS, DEADLINE_MS = 4 * HOUR_MS, 8 * HOUR_MS


@pytest.mark.parametrize(
    ("other", "blocks"),
    [
        (EarlierRun("dump", DUMP_MS), True),
        (EarlierRun("report", UPLOAD_MS), False),
        (EarlierRun("report", UPLOAD_MS + MINUTE_MS, NOW_MS), False),
        (EarlierRun("dump", DUMP_MS, NOW_MS - 30 * MINUTE_MS + 1), True),
        (EarlierRun("dump", DUMP_MS, NOW_MS - 30 * MINUTE_MS), False),
    ],
)
def test_earlier_run_blocks_for_at_most_its_head_start(other: EarlierRun, *, blocks: bool) -> None:
    """Cron starts the runs of one minute together, and waits for no run."""
    assert (blocking_run(UPLOAD_MS, DEADLINE_MS, [other], NOW_MS) == other) == blocks


def test_run_waits_for_no_other_in_its_last_five_minutes() -> None:
    """The order must not cost a run."""
    others = [EarlierRun("dump", DUMP_MS)]
    assert blocking_run(UPLOAD_MS, DEADLINE_MS, others, DEADLINE_MS - 5 * MINUTE_MS - 1)
    assert not blocking_run(UPLOAD_MS, DEADLINE_MS, others, DEADLINE_MS - 5 * MINUTE_MS)
