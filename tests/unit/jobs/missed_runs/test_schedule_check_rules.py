"""The rules of the schedule check, one state at a time. `test_schedule_check.py` plays them over time."""

from dataclasses import replace

import pytest

from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.base.steps import run_at_once
from leader.jobs.missed_runs import schedule_check
from leader.jobs.missed_runs.line_history import LineHistory, RememberedLine, line_fingerprint
from leader.jobs.missed_runs.schedule_check import (
    DueRun,
    MissedRunCheckpoint,
    ScheduleChecker,
    check_schedule,
    search_start_ms,
)
from leader.model.cluster_state import FormerRuns
from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.inventory import CronGuardCommand, CrontabInventory, GuardedCrontabLine
from leader.model.job_history import JobHistory
from leader.model.job_status import JobDisableRecord
from leader.model.node_cron import NodeCronSnapshot, UnguardedPeriod
from leader.model.schedule import EVERY_MINUTE, UTC, Schedule
from tests.simulation.alert_cluster import MemoryTable
from tests.unit.jobs.missed_runs.states import (
    DUE_MS,
    LONG_AGO_MS,
    MOVED,
    OTHER,
    PAY,
    Recorder,
    at,
    history,
    node,
    state_at,
)

MISSED, DEFERRED, DROPPED = "missed", "deferred", "dropped"
RUN, BEFORE = DueRun("pay", DUE_MS), MissedRunCheckpoint(at(-1))
AFTER_DEFERRAL = MissedRunCheckpoint(DUE_MS, (RUN,))
CLAIMING = replace(PAY, guard=CronGuardCommand.IS_LEADER, is_claiming=True)
MANUAL = f"{MANUAL_NONCE_PREFIX}1"
A, B = node("a", PAY), node("b", PAY)


def outcome(state, checkpoint=BEFORE, remembered=(), lines=None):
    """Return what a check does with the run of 02:00."""
    missed, advanced = run_at_once(check_schedule(state, "default", checkpoint, remembered, lines))
    return MISSED if RUN in missed else DEFERRED if RUN in advanced.deferred else DROPPED


def skipping(snapshot):
    """Give a node a cron that skips a line while its previous run is active."""
    return replace(snapshot, inventory=replace(snapshot.inventory, skips_running_lines=True))


def disabled_since(since_ms):
    """Return the fields of a state in which all jobs are disabled."""
    return {"disable_of": lambda *_: JobDisableRecord(since_ms, None, "", "root", "a")}


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        pytest.param({}, MISSED, id="no history"),
        pytest.param({"jobs": history(-0.74)}, DROPPED, id="call within the gap before"),
        pytest.param({"jobs": history(-0.75)}, MISSED, id="call a full gap before"),
        pytest.param({"jobs": history(-0.5, gap_ms=0)}, DROPPED, id="early call without a gap"),
        pytest.param({"jobs": history(-30, gap_ms=HOUR_MS)}, DROPPED, id="call within a long gap"),
        pytest.param({"jobs": history(1.99)}, DROPPED, id="late call"),
        pytest.param({"jobs": history(2)}, MISSED, id="call after the timeout"),
        pytest.param({"jobs": history(0, nonce=MANUAL)}, MISSED, id="manual run"),
        pytest.param(
            {"jobs": {PAY.job_key: JobHistory(PAY.job_key, trimmed_ms=at(1))}}, DROPPED, id="trimmed"
        ),
        pytest.param(disabled_since(DUE_MS), DROPPED, id="disabled"),
        pytest.param(disabled_since(DUE_MS + 1), MISSED, id="disabled later"),
        pytest.param({"former_active_until_ms": DUE_MS}, DROPPED, id="left to the former cluster"),
        pytest.param(
            {"former_active_until_ms": DUE_MS, "former_runs": FormerRuns(DUE_MS)},
            MISSED,
            id="the former cluster lacks it",
        ),
    ],
)
def test_due_run_is_missed_unless_something_accounts_for_it(fields, expected):
    """Both nodes have had the line for days."""
    assert outcome(state_at(3, A, B, **fields)) == expected


def test_job_under_another_name_excuses_the_oldest_of_several_runs():
    """The leader has renamed the job, and has run it at 02:00 but not at 02:05."""
    state = state_at(7, node("a", OTHER), node("b", PAY, MOVED), jobs=history(0, key=OTHER.job_key))
    _, advanced = run_at_once(check_schedule(state, "default", BEFORE))
    assert advanced.deferred == (DueRun("pay", at(5)),)


def test_call_of_the_next_minute_does_not_account_for_a_run():
    """It is within the call timeout, but has a run of its own."""
    assert outcome(state_at(2, node("a", GuardedCrontabLine("pay")), jobs=history(1))) == MISSED


def test_run_is_not_missed_if_any_node_ran_the_job_without_its_guard():
    """That leaves no record."""
    unguarded = replace(node("b"), unguarded_periods={PAY.job_key: UnguardedPeriod(LONG_AGO_MS)})
    assert outcome(state_at(2, A, unguarded)) == DROPPED


@pytest.mark.parametrize(
    ("nodes", "jobs", "expected"),
    [
        pytest.param([skipping(A)], history(-30, state="running"), DROPPED, id="still running"),
        pytest.param(
            [skipping(A)], history(-60, -30, duration_ms=30 * MINUTE_MS), DROPPED, id="ends at 02:00"
        ),
        pytest.param([skipping(A)], history(-30, duration_ms=29 * MINUTE_MS), MISSED, id="ended before"),
        pytest.param([skipping(A)], history(2.5, state="running"), MISSED, id="started later"),
        pytest.param([A], history(-30, state="running"), MISSED, id="cron does not skip"),
        pytest.param([A, skipping(B)], history(-30, state="running", node="b"), DROPPED, id="its cron skips"),
        pytest.param(
            [skipping(A), B], history(-30, state="running", node="b"), MISSED, id="another one skips"
        ),
        pytest.param([A], history(-30, state="running", node="gone"), MISSED, id="its node is unknown"),
    ],
)
def test_earlier_run_excuses_a_miss_if_it_was_active_under_a_cron_that_skips(nodes, jobs, expected):
    """Such a cron leaves no record of the skipped call."""
    assert outcome(state_at(3, *nodes, jobs=jobs)) == expected


@pytest.mark.parametrize(
    ("leader", "dead", "expected"),
    [
        pytest.param(node("a", MOVED), "", DEFERRED, id="other schedule"),
        pytest.param(node("a", OTHER), "", DEFERRED, id="other job"),
        pytest.param(node("a", changed_ms=at(-9)), "", DEFERRED, id="last line just removed"),
        pytest.param(node("a", changed_ms=at(-10)), "", MISSED, id="no lines for ten minutes"),
        pytest.param(A, "a", MISSED, id="died with the same line"),
        pytest.param(node("a", PAY, MOVED), "a", MISSED, id="died with a further line"),
        pytest.param(node("a", MOVED), "a", DEFERRED, id="died with another line"),
        pytest.param(node("a", PAY, changed_ms=DUE_MS), "a", MISSED, id="died within its first minute"),
        pytest.param(node("a", PAY, changed_ms=at(0.5)), "a", DEFERRED, id="got the line too late and died"),
        pytest.param(node("a", PAY, changed_ms=at(-0.5)), "", DEFERRED, id="has only just got the line"),
    ],
)
def test_run_is_deferred_if_the_leader_had_other_lines(leader, dead, expected):
    """It was surely due on the follower."""
    assert outcome(state_at(2, leader, B, dead=dead)) == expected


def test_run_is_missed_at_once_if_no_leader_is_known_for_its_time():
    """No crontab could have had precedence."""
    assert outcome(state_at(2, node("a", MOVED), B, leaderships=tuple)) == MISSED


@pytest.mark.parametrize(
    ("minute", "nodes", "remembered", "expected"),
    [
        pytest.param(9.9, [node("a", MOVED), B], (), DEFERRED, id="rollout under way"),
        pytest.param(10, [node("a", MOVED), B], (), MISSED, id="rollout stuck"),
        pytest.param(5, [node("a", MOVED), node("b", MOVED)], (), DROPPED, id="rollout finished"),
        pytest.param(5, [A, B], (), DEFERRED, id="rolled back"),
        pytest.param(5, [A, B], [RUN], DEFERRED, id="rolled back and remembered"),
    ],
)
def test_deferred_run_is_missed_after_ten_minutes_unless_its_line_is_gone(
    minute, nodes, remembered, expected
):
    """The checkpoint has passed it, and carries it along."""
    assert outcome(state_at(minute, *nodes), AFTER_DEFERRAL, remembered) == expected


RENAMED = {"key": OTHER.job_key}


@pytest.mark.parametrize(
    ("jobs", "expected"),
    [
        pytest.param(history(-9), DROPPED, id="at another time"),
        pytest.param(history(-10), DEFERRED, id="ten minutes earlier"),
        pytest.param(history(-5, node="b"), DEFERRED, id="on a node with this version"),
        pytest.param(history(-5, node="gone"), DEFERRED, id="on an unknown node"),
        pytest.param(history(-5, in_crontab=False), DEFERRED, id="by a timer"),
        pytest.param(history(-5, state="missed"), DEFERRED, id="missed too"),
        pytest.param(history(-5, nonce=MANUAL), DEFERRED, id="by hand"),
        pytest.param(history(-60, -5), DROPPED, id="among older runs"),
        pytest.param(history(0, **RENAMED), DROPPED, id="under another name"),
        pytest.param(history(-0.5, gap_ms=0, **RENAMED), DROPPED, id="under another name, early"),
        pytest.param(history(-30, gap_ms=HOUR_MS, **RENAMED), DROPPED, id="under another name, in its gap"),
        pytest.param(history(2, **RENAMED), DEFERRED, id="other name and time"),
        pytest.param(history(0, node="b", **RENAMED), DEFERRED, id="other name on a node with this version"),
        pytest.param(history(0, in_crontab=False, **RENAMED), DEFERRED, id="other name by a timer"),
        pytest.param(history(0, key=("other", "reports")), DEFERRED, id="other election"),
        pytest.param(history(0, key=("shared", "default")), DEFERRED, id="job that both nodes have"),
    ],
)
def test_run_is_dropped_if_the_leaders_cron_ran_its_own_version(jobs, expected):
    """Only the follower has the line for 02:00."""
    shared = replace(OTHER, job="shared")
    nodes = node("a", MOVED, OTHER, shared), node("b", PAY, shared)
    assert outcome(state_at(3, *nodes, jobs=jobs)) == expected


@pytest.mark.parametrize(
    ("nodes", "caller", "expected"),
    [
        pytest.param([node("a", MOVED, is_stale=True), B], "a", DEFERRED, id="stale scan"),
        pytest.param([A, node("b", MOVED)], "b", MISSED, id="the leader has the line"),
    ],
)
def test_run_at_another_time_is_no_excuse_unless_the_leader_is_known_to_differ(nodes, caller, expected):
    """The job ran at 01:55."""
    assert outcome(state_at(3, *nodes, jobs=history(-5, node=caller))) == expected


@pytest.mark.parametrize(
    ("period", "expected"),
    [
        (None, DROPPED),
        (RememberedLine(DUE_MS - 1), MISSED),
        (RememberedLine(DUE_MS), DROPPED),
        (RememberedLine(LONG_AGO_MS, DUE_MS), MISSED),
        (RememberedLine(LONG_AGO_MS, DUE_MS - 1), DROPPED),
    ],
)
def test_is_leader_line_is_missed_only_in_the_period_in_which_it_claimed_everywhere(period, expected):
    """At other times, the leader may have run it on a mere yes."""
    lines = LineHistory({line_fingerprint(CLAIMING): period}) if period else None
    assert outcome(state_at(2, node("a", CLAIMING)), lines=lines) == expected


@pytest.mark.parametrize(
    ("nodes", "dead", "expected"),
    [
        pytest.param([node("a"), B], "b", MISSED, id="only a dead node has lines"),
        pytest.param([node("a", OTHER), B], "b", DROPPED, id="a live node has other lines"),
        pytest.param([A, node("b", PAY, is_stale=True)], "", MISSED, id="one scan is stale"),
    ],
)
def test_lines_of_dead_nodes_count_only_if_no_live_candidate_has_any(nodes, dead, expected):
    """All nodes with the crontab may have died."""
    assert outcome(state_at(2, *nodes, dead=dead)) == expected


@pytest.mark.parametrize(
    ("snapshot", "minute", "checked_minute"),
    [
        pytest.param(A, 3, 1, id="a run was due"),
        pytest.param(node("a", PAY, is_stale=True), 100, -1, id="rescan"),
        pytest.param(node("a", OTHER), 60, -1, id="idle"),
        pytest.param(node("a", OTHER), 61, 59, id="idle for an hour"),
        pytest.param(node("a", OTHER), -59, -61, id="clock set back by an hour"),
    ],
)
def test_checkpoint_follows_two_minutes_behind_but_only_hourly_while_idle(snapshot, minute, checked_minute):
    """An idle cluster should write little."""
    _, advanced = run_at_once(check_schedule(state_at(minute, snapshot), "default", BEFORE))
    assert advanced == MissedRunCheckpoint(at(checked_minute))


def test_deferred_runs_are_limited_but_leave_room_for_one_of_each_further_job(monkeypatch):
    """Each of the three jobs has three runs in doubt."""
    monkeypatch.setattr(schedule_check, "MAX_LINES", 2)
    monkeypatch.setattr(schedule_check, "MAX_JOBS", 3)
    state = state_at(4, node("a", OTHER), node("b", *map(GuardedCrontabLine, "xyz")))
    missed, advanced = run_at_once(check_schedule(state, "default", BEFORE))
    assert (missed, [run.job for run in advanced.deferred]) == ([], ["x", "x", "y"])


@pytest.mark.parametrize(
    ("schedule", "after_ms", "first_run_ms"),
    [
        (EVERY_MINUTE, DUE_MS - DAY_MS, at(-9)),
        (EVERY_MINUTE, at(-3), at(-2)),
        (PAY.schedule, DUE_MS - 100 * DAY_MS, DUE_MS - 9 * DAY_MS),
        (PAY.schedule, DUE_MS - 3 * DAY_MS, DUE_MS - 2 * DAY_MS),
        (OTHER.schedule, at(-60), None),
        (Schedule("@reboot", 0), LONG_AGO_MS, None),
    ],
)
def test_search_starts_just_before_the_last_ten_unchecked_runs(schedule, after_ms, first_run_ms):
    """A job's history would not keep more."""
    assert search_start_ms(schedule, UTC, after_ms, DUE_MS) == (first_run_ms and first_run_ms - 1)


class Checker(Recorder):
    """A schedule checker with its tables."""

    def __init__(self, checkpoint=BEFORE, remembered=None):
        super().__init__()
        self.checkpoints = MemoryTable({"default": checkpoint} if checkpoint else {})
        lines = LineHistory({line_fingerprint(PAY): remembered}, LONG_AGO_MS)
        self.line_histories = MemoryTable({"default": lines} if remembered else {})
        self.checker = ScheduleChecker(self.checkpoints, self.line_histories, self, self.on_missed)

    def check(self, *states):
        for state in states:
            run_at_once(self.checker.check(state))
        return self


def test_miss_is_recorded_announced_and_written():
    """A check without a miss forces no write."""
    checker = Checker().check(state_at(1, A), state_at(2, A), state_at(3, A))
    assert (checker.recorded, checker.announced) == ([("pay", DUE_MS, "a")], [("pay", DUE_MS)])
    assert (checker.written, checker.checkpoints) == ([1], {"default": MissedRunCheckpoint(DUE_MS)})


IGNORED = replace(node("a"), inventory=CrontabInventory(ignored_lines=(OTHER,)))


@pytest.mark.parametrize(
    ("first", "is_repeated"), [(node("a", OTHER), False), (IGNORED, False), (NodeCronSnapshot("a"), True)]
)
def test_check_is_repeated_within_a_minute_only_while_no_node_has_lines(first, is_repeated):
    """The first scan may end at any moment. Lines in a file that cron ignores count too."""
    checker = Checker().check(state_at(2, first, node("b")), state_at(2.5, A))
    assert bool(checker.recorded) == is_repeated


@pytest.mark.parametrize(
    "state", [state_at(2, A, B, seen_by="b"), state_at(2, node("a"))], ids=["follower", "no lines"]
)
def test_follower_and_cluster_without_lines_write_nothing(state):
    """An election that never had a line needs no record."""
    checker = Checker(checkpoint=None).check(state)
    assert (checker.checkpoints, checker.line_histories) == ({}, {})


@pytest.mark.parametrize(
    ("nodes", "dates"),
    [
        pytest.param([A, node("b", PAY, changed_ms=at(-30))], {PAY: at(-30)}, id="the last node's date"),
        pytest.param([node("a", CLAIMING)], {CLAIMING: at(-1)}, id="is-leader line"),
        pytest.param([A, node("b")], {PAY: LONG_AGO_MS}, id="node without lines"),
        pytest.param([A, node("b", OTHER, is_stale=True)], {PAY: LONG_AGO_MS}, id="stale scan"),
        pytest.param([A, node("dead", OTHER)], {PAY: LONG_AGO_MS}, id="dead node"),
    ],
)
def test_line_is_remembered_from_when_all_live_candidates_with_lines_have_it(nodes, dates):
    """An `is-leader` line may have only asked until this check, whatever its file's date."""
    checker = Checker().check(state_at(-1, *nodes, dead=["dead"]))
    expected = {line_fingerprint(line): RememberedLine(date_ms) for line, date_ms in dates.items()}
    assert checker.line_histories["default"].lines == expected


@pytest.mark.parametrize(
    ("checked_minute", "remembered", "is_missed"),
    [
        pytest.param(-1, None, False, id="unknown line"),
        pytest.param(-1, RememberedLine(LONG_AGO_MS), True, id="known line"),
        pytest.param(-1, RememberedLine(at(10)), False, id="known since later"),
        pytest.param(0, RememberedLine(LONG_AGO_MS), False, id="already checked"),
        pytest.param(20, RememberedLine(LONG_AGO_MS, at(10), at(-1)), True, id="lost after the run"),
        pytest.param(20, RememberedLine(LONG_AGO_MS, at(-1), at(-9)), False, id="lost before the run"),
    ],
)
def test_new_machine_reports_the_unchecked_runs_of_a_remembered_line(checked_minute, remembered, is_missed):
    """Its file is from 02:30."""
    checker = Checker(MissedRunCheckpoint(at(checked_minute)), remembered)
    checker.check(state_at(31, node("a", PAY, changed_ms=at(30))))
    assert checker.announced == [("pay", DUE_MS)] * is_missed


@pytest.mark.parametrize(("minute", "is_missed"), [(1.9, False), (2, True)])
def test_remembered_run_waits_for_the_call_timeout_but_not_for_a_rollout(minute, is_missed):
    """The file was rewritten just before 02:00, and no node has another version."""
    checker = Checker(remembered=RememberedLine(LONG_AGO_MS))
    assert bool(checker.check(state_at(minute, node("a", PAY, changed_ms=at(-0.5)))).recorded) == is_missed


@pytest.mark.parametrize(
    ("checker", "nodes", "until_ms", "expected"),
    [
        pytest.param(Checker(), [A], DUE_MS, True, id="unchecked"),
        pytest.param(Checker(), [A], DUE_MS - 1, False, id="due later"),
        pytest.param(Checker(), [node("a", OTHER), B], DUE_MS, True, id="to be deferred"),
        pytest.param(Checker(None), [A], DUE_MS, False, id="new cluster"),
        pytest.param(Checker(MissedRunCheckpoint(DUE_MS)), [A], DUE_MS, False, id="checked"),
        pytest.param(Checker(AFTER_DEFERRAL), [A], DUE_MS, True, id="deferred"),
        pytest.param(Checker(AFTER_DEFERRAL), [A], DUE_MS - 1, False, id="deferred, but due later"),
        pytest.param(
            Checker(remembered=RememberedLine(LONG_AGO_MS)),
            [node("a", PAY, changed_ms=DUE_MS)],
            DUE_MS,
            True,
            id="remembered",
        ),
    ],
)
def test_forecast_covers_the_runs_that_a_check_will_record_or_defer(checker, nodes, until_ms, expected):
    """It does not wait for the call timeout, and records nothing."""
    found = run_at_once(checker.checker.will_find_miss(state_at(0, *nodes), "default", until_ms))
    assert (found, checker.recorded) == (expected, [])


@pytest.mark.parametrize(
    ("nodes", "is_observer", "expected"),
    [
        pytest.param([node("a")], True, RememberedLine(LONG_AGO_MS), id="neither candidates nor lines"),
        pytest.param([node("a")], False, RememberedLine(LONG_AGO_MS, DUE_MS, at(-1)), id="removed"),
        pytest.param([node("a"), B], True, RememberedLine(LONG_AGO_MS), id="a dead node has the line"),
    ],
)
def test_observer_without_live_candidates_records_no_line_as_removed(nodes, is_observer, expected):
    """The candidates may be in the middle of their replacement. A dead node's line is still checked."""
    state = state_at(3, *nodes, dead="b")
    if is_observer:
        state = replace(state, view=replace(state.view, nodes=(replace(state.view.nodes[0], priority={}),)))
    checker = Checker(remembered=RememberedLine(LONG_AGO_MS)).check(state)
    assert checker.line_histories["default"].lines == {line_fingerprint(PAY): expected}
    assert bool(checker.recorded) == (B in nodes)
