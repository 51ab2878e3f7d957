"""The check of personal lines reports a run only if its user's lines are undisputed."""

from dataclasses import replace

import pytest

from leader.base.steps import run_at_once
from leader.jobs.missed_runs.personal_runs import PersonalRunChecker
from leader.model.inventory import CronGuardCommand
from leader.model.node_cron import NodeCronSnapshot
from leader.model.schedule import TimeZone
from tests.unit.jobs.missed_runs.states import (
    DUE_MS,
    MOVED,
    OTHER,
    PAY,
    Recorder,
    at,
    history,
    node,
    state_at,
)

PERSONAL = {"guard": CronGuardCommand.IS_LEADER, "user": "alice", "may_claim": False, "is_claiming": True}
OWN, OWN_MOVED, OWN_OTHER = (replace(line, **PERSONAL) for line in (PAY, MOVED, OTHER))
RAN_YESTERDAY = history(-24 * 60)


def check(*states):
    """Check the states in turn, and return what was recorded."""
    recorder = Recorder()
    checker = PersonalRunChecker(recorder, recorder.on_missed)
    for state in states:
        run_at_once(checker.check(state))
    return recorder


def states(minutes, *nodes, jobs=RAN_YESTERDAY, **fields):
    """Return the same cluster at several times."""
    return [state_at(minute, *nodes, jobs=jobs, **fields) for minute in minutes]


@pytest.mark.parametrize(
    ("minutes", "is_missed"),
    [
        pytest.param((-1, 2), True, id="after the call timeout"),
        pytest.param((-1, 0, 1, 2, 3, 4), True, id="only once"),
        pytest.param((-1, 1.9), False, id="the call may still wait"),
        pytest.param((0.5, 1, 2, 3), False, id="first seen after its time"),
    ],
)
def test_run_of_a_known_line_is_missed_two_minutes_after_its_time(minutes, is_missed):
    """The file's date does not count, since its user can set it."""
    recorder = check(*states(minutes, node("a", OWN)))
    assert recorder.recorded == [("pay", DUE_MS, "a")] * is_missed
    assert recorder.announced == [("pay", DUE_MS)] * is_missed


@pytest.mark.parametrize("jobs", [history(0), {}], ids=["started", "no history"])
def test_started_run_and_job_without_a_history_are_not_missed(jobs):
    """A user must not be able to add jobs by writing lines."""
    assert not check(*states((-1, 2), node("a", OWN), jobs=jobs)).recorded


@pytest.mark.parametrize(
    ("on_a", "on_b", "is_missed"),
    [
        pytest.param([OWN], [OWN], True, id="same lines"),
        pytest.param([], [OWN], True, id="the leader lacks the line"),
        pytest.param([OWN], [OWN, OWN_OTHER], True, id="one node has all lines"),
        pytest.param([replace(OWN_OTHER, user="bob")], [OWN], True, id="another user's lines differ"),
        pytest.param([OWN_MOVED], [OWN], False, id="rescheduled"),
        pytest.param([OWN_OTHER], [OWN], False, id="renamed"),
        pytest.param([replace(OWN, zone=TimeZone("Other"))], [OWN], False, id="other time zone"),
        pytest.param([replace(OWN, is_claiming=False)], [OWN], False, id="only asks on the leader"),
        pytest.param([replace(OWN, is_claiming=False)], [], False, id="only asks"),
        pytest.param([replace(OWN, is_predictable=False)], [], False, id="follows a test"),
    ],
)
def test_line_counts_only_on_a_node_that_has_all_lines_of_its_user(on_a, on_b, is_missed):
    """Otherwise the leader may have run its own version."""
    recorder = check(*states((-1, 2), node("a", *on_a), node("b", *on_b)))
    assert recorder.announced == [("pay", DUE_MS)] * is_missed


def test_no_line_counts_while_a_candidate_has_no_scan():
    """That node may have another version."""
    assert not check(*states((-1, 2), node("a", OWN), NodeCronSnapshot("b"))).recorded


def test_line_that_was_removed_and_added_again_is_new():
    """It was absent at 02:00."""
    installed, removed = node("a", OWN), node("a")
    assert not check(*states([-2], installed), *states([-1], removed), *states([1, 2, 3], installed)).recorded


@pytest.mark.parametrize(("dead", "recorded"), [("", []), ("a", [("pay", DUE_MS, "b")])])
def test_follower_records_a_miss_only_after_it_has_taken_over_the_check(dead, recorded):
    """It has followed the line all along."""
    nodes = node("a", OWN), node("b", OWN)
    before, after = states([-1], *nodes, seen_by="b"), states([2], *nodes, seen_by="b", dead=dead)
    assert check(*before, *after).recorded == recorded


def test_lines_are_checked_once_a_minute():
    """A line that appears later in a minute is dated by the next check, which is after its time."""
    assert not check(*states([-1], node("a")), *states([-0.5, 0.5, 2, 3], node("a", OWN))).recorded


def test_every_run_of_a_gap_between_checks_is_recorded():
    """The agent was stalled for a day."""
    recorder = check(*states((-1, 24 * 60 + 2), node("a", OWN)))
    assert recorder.announced == [("pay", DUE_MS), ("pay", at(24 * 60))]
