"""The values by which the panes of `leader top` are sorted."""

from dataclasses import replace

from leader.display.top.panes import NODES, PANES, filter_and_sort
from tests.unit.display.examples import node
from tests.unit.display.panel_examples import with_nodes
from tests.unit.display.web_page import overview_data


def test_nodes_are_sorted_by_their_load_as_a_number() -> None:
    """A node that reports none comes before an idle one."""
    vitals = node("a", "candidate").vitals
    loads = [{"vitals": replace(vitals, load_per_cpu=load)} for load in (10, 0, 9)]
    view, pane = with_nodes(*loads, {"vitals": None}), PANES[NODES]
    column = [each.title for each in pane.columns].index("LOAD")
    rows = pane.rows(overview_data(view))
    ordered = filter_and_sort(rows, "", column, reverse=False)
    assert [row.cells[column].text for row in ordered.values()] == ["-", "0.00", "9.00", "10.00"]
