"""Which run of a parent counts, and what cancels a waiting run."""

import pytest

from leader.base.durations import DAY_MS, MINUTE_MS
from leader.jobs.waiting.rules import (
    ParentState,
    find_cancellation,
    is_expired_rerun,
    latest_due_ms,
    nearer_run_ms,
    scheduled_parent_state,
    unscheduled_parent_state,
)
from leader.model.gap import DEFAULT_GAP_MS, MAX_CLOCK_LAG_MS, late_nonce_prefix
from leader.model.gap import LINE_NONCE_PREFIX as LINE
from leader.model.gap import MANUAL_NONCE_PREFIX as MANUAL
from leader.model.inventory import GuardedCrontabLine
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import JobDisableRecord
from leader.model.run_details import RunTicket
from leader.model.runs import RunRecord
from leader.model.schedule import Schedule
from leader.model.stop_causes import CANCELLED_WAIT_CODE

DUE_MS = 20_000 * DAY_MS
GAP_S, LAG_S = DEFAULT_GAP_MS // 1000, MAX_CLOCK_LAG_MS // 1000
LATE = late_nonce_prefix(5 * MINUTE_MS)
MIDNIGHT = Schedule("0 0 * * *", minutes=1, hours=1)


def run(state, at_s, prefix="", duration_s=0):
    """Return a run that was called this long after the due time."""
    record = RunRecord("job", f"{prefix}{state}{at_s}", state, "a", "default", 1, DUE_MS + at_s * 1000)
    return JobHistoryEntry.from_record(record)._replace(duration_ms=duration_s * 1000)


def history(*runs):
    """Return a history with these runs."""
    return JobHistory(("job", "default")).with_runs(runs)


@pytest.mark.parametrize(("called_s", "days_ago"), [(1, 0), (-2, 0), (-60, 1), (7200, 0)])
def test_latest_due_run_includes_the_same_minute(called_s, days_ago):
    """A timer may call a moment early."""
    line = GuardedCrontabLine("job", schedule=MIDNIGHT)
    assert latest_due_ms([line], DUE_MS + called_s * 1000) == DUE_MS - days_ago * DAY_MS


def test_only_the_first_of_a_parents_later_runs_replaces_its_due_run():
    """The parent runs every minute for half of the day. Needing its latest run would starve the child."""
    first, second = run("done", 60), run("running", 120)
    last_due_ms = DUE_MS - DAY_MS // 2
    assert nearer_run_ms(history(first, second), last_due_ms, DUE_MS) == first.tick_ms


def test_conditional_line_has_no_due_run():
    """Its test may have been false."""
    assert latest_due_ms([GuardedCrontabLine("job", is_predictable=False)], DUE_MS) is None


@pytest.mark.parametrize(
    ("runs", "expected"),
    [
        ([], "UNKNOWN"),
        ([run("done", 1)], "SUCCEEDED"),
        ([run("done", 1, LINE)], "FAILED"),
        ([run("running", 1)], "RUNNING"),
        ([run("failed", 1)], "FAILED"),
        ([run("stopped", 1)], "FAILED"),
        ([run("disabled", 1)], "FAILED"),
        ([run("missed", 1)], "UNKNOWN"),
        ([run("interrupted", 1)], "UNKNOWN"),
        ([run("interrupted", 1), run("failed", 0, LATE)], "FAILED"),
        ([run("interrupted", 1), run("done", 0, LATE)], "SUCCEEDED"),
        ([run("failed", 1), run("running", 90, MANUAL)], "RUNNING"),
        ([run("failed", 1), run("done", 90, MANUAL)], "SUCCEEDED"),
        ([run("done", -5, MANUAL), run("running", 1)], "RUNNING"),
        ([run("running", -60), run("skipped", 1)], "RUNNING"),
        ([run("done", -60, duration_s=70), run("skipped", 1)], "SUCCEEDED"),
        ([run("failed", -60, duration_s=70), run("skipped", 1)], "FAILED"),
        ([run("running", -600), run("done", -300, MANUAL), run("skipped", 1)], "RUNNING"),
        ([run("skipped", 1)], "UNKNOWN"),
        ([run("done", -LAG_S)], "SUCCEEDED"),
        ([run("done", -60, duration_s=60 - LAG_S), run("skipped", 1)], "SUCCEEDED"),
        ([run("done", -60, duration_s=70), run("skipped", 1), run("failed", 60)], "SUCCEEDED"),
        ([run("running", -600), run("interrupted", -60, duration_s=70), run("skipped", 1)], "RUNNING"),
    ],
)
def test_scheduled_parent_is_judged_by_its_due_run_or_a_later_one(runs, expected):
    """Yesterday's success never counts."""
    assert scheduled_parent_state(history(run("done", -86_400), *runs), DUE_MS) is ParentState[expected]


@pytest.mark.parametrize(
    ("last_run", "expected"),
    [
        (run("done", -500), "SUCCEEDED"),
        (run("done", -500, LINE), "UNKNOWN"),
        (run("done", -5, LINE), "FAILED"),
        (run("done", -999, duration_s=50), "UNKNOWN"),
        (run("done", -990, duration_s=50), "UNKNOWN"),
        (run("failed", -GAP_S), "UNKNOWN"),
        (run("running", -500), "RUNNING"),
        (run("failed", -500), "UNKNOWN"),
        (run("failed", -500, duration_s=510), "FAILED"),
    ],
)
def test_unscheduled_parent_must_have_succeeded_since_its_child(last_run, expected):
    """The success for which the child's last run waited is used up."""
    child = history(run("done", -1000, duration_s=60))
    assert unscheduled_parent_state(history(last_run), child, DUE_MS) is ParentState[expected]


@pytest.mark.parametrize(
    ("prefix", "other", "is_cancelled"),
    [
        ("", run("running", 60), True),
        ("", run("skipped", 60), False),
        ("", run("done", -60), False),
        ("", run("interrupted", 2), False),
        ("", run("interrupted", 0, LATE), True),
        ("", run("done", 9, MANUAL), True),
        ("", run("failed", 9, MANUAL), False),
        ("", run("done", -9, MANUAL, 20), False),
        ("", run("done", 0, MANUAL), False),
        ("", run("done", -1), False),
        ("", run("stopped", 60)._replace(code=CANCELLED_WAIT_CODE), False),
        (LATE, run("done", -60), False),
        (LATE, run("done", 1), True),
        (LATE, run("interrupted", 1), False),
        (MANUAL, run("done", 60), False),
    ],
)
def test_waiting_run_is_cancelled_only_by_a_run_that_replaces_it(prefix, other, is_cancelled):
    """A failed claim of the same time shows as interrupted, and replaces nothing."""
    waiting = run("running", 0, prefix)
    assert bool(find_cancellation(history(waiting, other), waiting, None)) == is_cancelled


@pytest.mark.parametrize(
    ("prefix", "after_ms", "is_cancelled"), [("", -1, True), (MANUAL, -1, False), (MANUAL, 1, True)]
)
def test_only_a_later_disable_cancels_a_manual_run(prefix, after_ms, is_cancelled):
    """A disabled job may be run by hand."""
    waiting, disable = run("running", 0, prefix), JobDisableRecord(DUE_MS + after_ms, None, "", "root", "a")
    assert bool(find_cancellation(history(waiting), waiting, disable)) == is_cancelled


@pytest.mark.parametrize("state", ["running", "failed"])
def test_unused_success_does_not_hide_an_unscheduled_parents_latest_run(state):
    """The child is new."""
    parent = history(run("done", -86_400), run(state, 1))
    assert unscheduled_parent_state(parent, history(), DUE_MS) is ParentState[state.upper()]


@pytest.mark.parametrize(
    ("later_run", "expected"),
    [
        (run("skipped", 0), "SUCCEEDED"),
        (run("running", GAP_S), "SUCCEEDED"),
        (run("running", GAP_S - 1), "RUNNING"),
    ],
)
def test_only_a_start_within_the_gap_outdates_an_unscheduled_parents_success(later_run, expected):
    """Two timers fire in any order, but a frequent parent must not starve its child."""
    parent = history(run("done", -500), later_run)
    assert unscheduled_parent_state(parent, history(), DUE_MS) is ParentState[expected]


def test_success_that_the_child_has_just_used_does_not_count_again():
    """Both jobs are frequent."""
    parent, child = history(run("done", -10)), history(run("done", -5))
    assert unscheduled_parent_state(parent, child, DUE_MS) is ParentState.UNKNOWN


def test_latest_due_run_of_a_frequent_line_is_the_last_of_the_hour():
    """The line is due in the first three minutes of the day."""
    line = GuardedCrontabLine("job", schedule=Schedule("0-2 0 * * *", minutes=0b111, hours=1))
    assert latest_due_ms([line], DUE_MS + 10 * MINUTE_MS) == DUE_MS + 2 * MINUTE_MS


@pytest.mark.parametrize(
    ("later_run", "counts"),
    [
        (run("done", 0), False),
        (run("done", 58), True),
        (run("done", 240), True),
        (run("done", 300), False),
        (run("done", 60, MANUAL), False),
    ],
)
def test_parents_next_run_counts_only_if_it_is_nearer_than_its_due_run(later_run, counts):
    """That one was due five minutes before the child. A call may be slightly early."""
    found_ms = nearer_run_ms(history(later_run), DUE_MS - 5 * MINUTE_MS, DUE_MS)
    assert found_ms == (later_run.tick_ms if counts else None)


@pytest.mark.parametrize(
    ("prefix", "rerun_ms", "other", "is_expired"),
    [
        pytest.param(LATE, MINUTE_MS - 1, run("interrupted", 1), True, id="past its limit"),
        pytest.param(LATE, MINUTE_MS, run("interrupted", 1), False, id="at its limit"),
        pytest.param(LATE, 0, run("interrupted", 1), False, id="no limit"),
        pytest.param("", 1, run("interrupted", 1), False, id="first start"),
        pytest.param(LATE, 1, run("skipped", 1), False, id="nothing started"),
        pytest.param(LATE, 1, run("interrupted", -600), False, id="start of another time"),
    ],
)
def test_only_a_repeated_run_expires_while_it_waits(prefix, rerun_ms, other, is_expired):
    """A minute has passed. The late start of a missed run keeps waiting."""
    waiting, ticket = run("running", 0, prefix), RunTicket(rerun_ms=rerun_ms)
    assert is_expired_rerun(history(waiting, other), waiting, ticket, DUE_MS + MINUTE_MS) == is_expired
