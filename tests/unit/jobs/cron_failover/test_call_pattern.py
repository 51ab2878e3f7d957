"""Which calls continue the schedule of the runs that a node has shared with the leader."""

import pytest

from leader.base.durations import DAY_MS, MINUTE_MS
from leader.jobs.cron_failover.call_pattern import MAX_CRON_DELAY_MS, JobCallPattern

LATE = MAX_CRON_DELAY_MS / MINUTE_MS


def at(minute):
    """Return the time of a call, in minutes after a midnight."""
    return 20_000 * DAY_MS + round(minute * MINUTE_MS)


def pattern_of(calls):
    """Play calls: a minute is a shared run, a pair has the leader's time too, and a text is unanswered."""
    pattern = JobCallPattern()
    for call in calls:
        if isinstance(call, str):
            pattern.on_unanswered(at(float(call)))
        else:
            pattern.on_started(*map(at, call if isinstance(call, tuple) else (call, call)))
    return pattern


@pytest.mark.parametrize(
    ("calls", "minute", "allows", "predicts"),
    [
        ([], 5, False, False),
        ([0], 0, False, False),
        ([0], 1, True, True),
        ([0], 5, True, False),
        ([0, 5], 15, True, True),
        ([0, 5], 12, False, False),
        ([0, 5], 10 + LATE, False, False),
        ([0, 10, 25], 30, True, True),
        ([0, 10, 5], 15, False, False),
        ([0, "5"], 5, True, False),
        ([0, "5"], 10, True, True),
        ([0, "5", "7"], 10, True, True),
        ([0, "5"], 12, True, False),
        ([0, "0"], 5, True, False),
    ],
)
def test_call_is_predicted_only_on_a_known_interval(calls, minute, allows, predicts):
    """One shared run shows no interval, except that cron has none below a minute."""
    pattern = pattern_of(calls)
    assert (pattern.allows(at(minute)), pattern.predicts(at(minute))) == (allows, predicts)


@pytest.mark.parametrize("mismatch", [(2 + LATE, 2), (2, 2 + LATE), (2, 1), str(2 + LATE), "2"])
def test_mismatch_needs_five_more_shared_runs(mismatch):
    """A repeated call counts once, and the earlier interval is forgotten."""
    calls = [0, 1, mismatch, 10, 20, 30, 40, 40]
    assert not pattern_of(calls).predicts(at(50))
    assert [pattern_of([*calls, 50]).predicts(at(minute)) for minute in (51, 60)] == [False, True]
    assert pattern_of([*calls, 50, 60]).predicts(at(70))
