"""The cluster remembers since when it has had each line, and for an hour when it lost one."""

from dataclasses import replace

import pytest

from leader.base.durations import HOUR_MS
from leader.jobs.missed_runs import line_history
from leader.jobs.missed_runs.line_history import (
    LineHistory,
    RememberedLine,
    common_lines,
    line_fingerprint,
    update_line_history,
)
from leader.model.inventory import CronGuardCommand
from leader.model.schedule import TimeZone
from tests.unit.jobs.missed_runs.states import MOVED, OTHER, PAY, at, node

PRESENT, ABSENT = RememberedLine(at(-600)), RememberedLine(at(-600), at(0), at(-10))


def test_common_lines_are_the_predictable_claiming_lines_of_all_nodes():
    """Only they are surely due, whichever node leads."""
    unsure = replace(PAY, job="delayed", is_predictable=False), replace(PAY, guard=CronGuardCommand.IS_LEADER)
    nodes = [node("a", PAY, OTHER, *unsure), node("b", PAY, MOVED, *unsure)]
    assert common_lines(nodes, "default") == {line_fingerprint(PAY): PAY}
    assert common_lines([], "default") == {}


@pytest.mark.parametrize(
    ("before", "is_installed", "minute", "after"),
    [
        pytest.param(None, True, 0, RememberedLine(at(-1)), id="new"),
        pytest.param(PRESENT, True, 0, PRESENT, id="rewritten file"),
        pytest.param(ABSENT, True, 5, RememberedLine(at(-1)), id="returned"),
        pytest.param(PRESENT, False, 3, ABSENT, id="lost with unchecked runs"),
        pytest.param(PRESENT, False, -7, None, id="lost without unchecked runs"),
        pytest.param(ABSENT, False, 59, ABSENT, id="absent"),
        pytest.param(ABSENT, False, 60, None, id="absent for an hour"),
        pytest.param(ABSENT, False, -60, None, id="clock set back by an hour"),
    ],
)
def test_line_keeps_its_first_date_until_the_cluster_loses_it(before, is_installed, minute, after):
    """The file is from 01:59, the checkpoint from 01:50, and a removal may be three minutes old."""
    history = LineHistory({"line": before} if before else {}, at(-10))
    updated = update_line_history(history, {"line": at(-1)} if is_installed else {}, at(-10), at(minute))
    assert updated.lines == ({"line": after} if after else {})


@pytest.mark.parametrize(
    ("lines", "installed", "minute", "is_written"),
    [
        pytest.param({"line": PRESENT}, ["line"], 600, False, id="unchanged"),
        pytest.param({}, ["line"], 1, True, id="changed"),
        pytest.param({}, [], 60, False, id="empty"),
    ],
)
def test_history_is_written_only_after_a_change(lines, installed, minute, is_written):
    """An idle cluster writes nothing."""
    updated = update_line_history(LineHistory(lines, at(0)), dict.fromkeys(installed, 0), 0, at(minute))
    assert updated.updated_ms == at(minute if is_written else 0)


def test_absent_lines_only_fill_the_room_that_current_lines_leave(monkeypatch):
    """The record must stay small enough to store."""
    monkeypatch.setattr(line_history, "MAX_REMEMBERED_LINES", 2)
    history = LineHistory({"first": ABSENT, "second": ABSENT})
    assert update_line_history(history, {"new": 0}, 0, at(1)).lines.keys() == {"new", "first"}


def test_fingerprint_has_the_offsets_of_a_time_zone_but_not_their_dates():
    """A scan in summer lists other changes than one in winter."""
    winter, summer, fixed = (
        line_fingerprint(replace(PAY, zone=TimeZone("London", offset_ms, changes)))
        for offset_ms, changes in ((0, ((1, HOUR_MS),)), (HOUR_MS, ((2, 0),)), (0, ()))
    )
    assert winter == summer != fixed
