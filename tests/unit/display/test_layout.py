"""How the panels of `leader top` share the rows of a terminal."""

from dataclasses import replace

import pytest

from leader.display.top.layout import Layout
from tests.unit.display.examples import large
from tests.unit.display.panel_examples import THREE


@pytest.mark.parametrize(("height", "lines"), [(20, 3), (27, 3), (28, 4), (40, 7), (100, 7)])
def test_nodes_get_more_lines_on_a_higher_terminal(height, lines):
    """The cluster has twenty nodes."""
    assert Layout().updated((80, height), large(1, 20), 0).cluster_lines == lines


def test_panels_do_not_shrink_when_nodes_or_jobs_disappear():
    """Otherwise a fault would move all rows."""
    layout = Layout().updated((80, 40), THREE, 9)
    assert layout == Layout(80, 40, 3, 9)
    assert layout.updated((90, 41), replace(THREE, nodes=(), instances=()), 2) == Layout(90, 41, 3, 9)


@pytest.mark.parametrize(
    ("size", "jobs", "free_rows", "max_rows"),
    [((80, 24), 1, 7, 6), ((80, 24), 50, 2, 6), ((119, 30), 50, 8, 12), ((120, 30), 50, 3, 7)],
)
def test_header_leaves_six_lines_to_the_jobs_or_two_if_it_has_problems(size, jobs, free_rows, max_rows):
    """From 120x30, it also leaves room for the selected job."""
    layout = Layout(*size, 3, jobs)
    assert (layout.free_header_rows, layout.max_header_rows) == (free_rows, max_rows)


@pytest.mark.parametrize(
    ("size", "jobs", "header_rows", "events_above", "events_below", "job"),
    [
        ((80, 24), 1, 1, 6, 0, 0),
        ((80, 24), 6, 1, 4, 0, 0),
        ((80, 24), 50, 1, 3, 0, 0),
        ((80, 24), 50, 3, 0, 0, 0),
        ((80, 30), 50, 1, 3, 0, 0),
        ((80, 31), 50, 1, 5, 0, 0),
        ((80, 29), 1, 1, 7, 0, 0),
        ((80, 30), 3, 1, 5, 0, 8),
        ((80, 30), 4, 1, 7, 0, 0),
        ((120, 40), 0, 1, 10, 0, 0),
        ((120, 40), 3, 1, 0, 23, 23),
        ((120, 40), 50, 1, 0, 10, 10),
        ((120, 40), 50, 12, 0, 9, 9),
        ((120, 30), 50, 1, 0, 8, 8),
        ((120, 30), 50, 10, 0, 6, 6),
    ],
)
def test_overview_gives_spare_rows_to_events_and_the_selected_job(
    size, jobs, header_rows, events_above, events_below, job
):
    """There is a recent event. Jobs still keeps six lines."""
    assert Layout(*size, 3, jobs).overview_rows(header_rows, jobs, 0) == (events_above, events_below, job)


def test_events_give_way_to_many_jobs_ten_minutes_after_the_last_one():
    """A few jobs do not need the rows."""
    rows = [
        Layout(80, 24, 3, jobs).overview_rows(1, jobs, age_ms)
        for jobs, age_ms in ((19, 599_000), (19, 600_000), (3, 600_000))
    ]
    assert [bool(each.events_above) for each in rows] == [True, False, True]


@pytest.mark.parametrize(("size", "rows"), [((80, 30), 21), ((79, 30), 0), ((80, 29), 0)])
def test_enlarged_jobs_show_the_selected_job_from_80x30(size, rows):
    """It gets the rows that three jobs and a header of two lines leave."""
    assert Layout(*size, 3, 3).enlarged_jobs_rows(2).job == rows
