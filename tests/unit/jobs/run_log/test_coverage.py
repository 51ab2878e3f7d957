"""The arithmetic of covered periods, and the detection of runs that a node has not seen."""

import pytest

from leader.jobs.run_log.coverage import Period, gaps_before, union, unseen_runs_since_ms, with_gap
from leader.model.job_history import JobHistory, JobHistoryEntry

EMPTY = JobHistory(("pay", "default"))


def entry(second: int, state: str = "done") -> JobHistoryEntry:
    """Return a run that started at this time."""
    return JobHistoryEntry(f"run{second}", state, "a", 1, second * 1000, second * 1000)


def test_gaps_are_what_the_joined_periods_leave_out():
    """The empty period that follows a loss does not split a gap."""
    covered = union([Period(50, 60), Period(10, 20), Period(20, 30), Period(12, 14)])
    assert gaps_before(covered, 55) == [(0, 10), (30, 50)]
    assert with_gap(covered, 25, 70) == [(10, 25), (70, 70)]
    assert gaps_before(with_gap(covered, 25, 70), 80) == [(0, 10), (25, 80)]


@pytest.mark.parametrize(("count", "since_ms"), [(1, None), (10, None), (11, 20_000)])
def test_runs_are_unseen_only_if_the_history_has_dropped_one(count, since_ms):
    """Results and skips have ten places each."""
    old = skipped = EMPTY.with_runs(map(entry, range(1, 21)))
    assert unseen_runs_since_ms(old, old.with_runs(map(entry, range(21, 21 + count)))) == since_ms
    for second in range(21, 21 + count):
        skipped = skipped.with_skip(entry(second, "skipped"))
    assert unseen_runs_since_ms(old, skipped) == since_ms


def test_result_is_unseen_if_a_running_run_vanishes():
    """Exactly ten later runs have pushed it out."""
    old = EMPTY.with_runs([entry(1, "running")])
    assert unseen_runs_since_ms(old, old.with_runs(map(entry, range(1, 12)))) == 1000


def test_gap_begins_at_the_last_known_start_before_the_dropped_run():
    """The run of second 15 was unknown to this node, and the run of second 20 is still running."""
    old = EMPTY.with_runs([entry(10), entry(20, "running")])
    new = old.with_runs([entry(15), *map(entry, range(21, 31))])
    assert unseen_runs_since_ms(old, new) == 10_000


def test_one_further_skip_beside_a_running_run_is_no_loss():
    """Only the skips between the two versions count."""
    old = EMPTY.with_runs([entry(1, "running")])
    for second in range(2, 12):
        old = old.with_skip(entry(second, "skipped"))
    assert unseen_runs_since_ms(old, old.with_skip(entry(12, "skipped"))) is None
