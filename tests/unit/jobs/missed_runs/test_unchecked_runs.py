"""After a start, the verdict has a note until the runs of the downtime have been checked."""

from dataclasses import replace

import pytest

from leader.base.steps import run_at_once
from leader.jobs.missed_runs.schedule_check import MissedRunCheckpoint, ScheduleChecker
from tests.unit.jobs.missed_runs.states import PAY, at, history, node, state_at

BOOTED = state_at(38, node("a", PAY), node("b", PAY), started_ms=at(38))
"""All machines were off from 01:58 to 02:38."""
RAN = replace(BOOTED, jobs=history(0))


def answers(*states):
    """Ask one checker about the states in turn."""
    checkpoints = {"default": MissedRunCheckpoint(at(-4))}
    checker = ScheduleChecker(checkpoints, {}, history=None, on_missed=None)
    return [run_at_once(checker.has_unchecked_runs(state)) for state in states]


def test_run_of_the_downtime_is_unchecked_until_it_is_accounted_for():
    """The search then ends for good, so that it costs nothing later."""
    assert answers(BOOTED, BOOTED, RAN, BOOTED) == [True, True, False, False]


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param({"is_synced": False}, id="not synced"),
        pytest.param({"view": replace(RAN.view, tolerates=-1)}, id="no majority"),
        pytest.param({"inventories": {"a": node("a", PAY), "b": node("b", is_stale=True)}}, id="stale scan"),
    ],
)
def test_search_continues_while_the_state_is_incomplete(changes):
    """The missing data may still show a missed run."""
    assert answers(replace(RAN, **changes), BOOTED) == [False, True]
