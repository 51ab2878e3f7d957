"""The panels Election, Nodes and Redis servers with long host names, and with each state of a node."""

from dataclasses import replace

import pytest

from leader.base.snapshot import LeadershipHistoryView
from leader.display.history import history_report
from leader.display.top.cluster_panels import cluster_panels
from leader.display.top.election_panel import election_panel
from leader.display.top.layout import Layout
from leader.display.web.cluster_tiles import cluster_tiles
from tests.unit.display.examples import AWS, PAST, TERM
from tests.unit.display.node_examples import FAULTS, STOPPED, with_third_node
from tests.unit.display.rendering import render
from tests.unit.display.status_screen import status_lines, words
from tests.unit.display.web_page import overview_data


def panel_lines(view, cluster_lines: int = 3) -> list[str]:
    """Return the lines of the three panels at 80 columns, with single spaces."""
    lines = election_panel(overview_data(view, ()), 80) + cluster_panels(view, Layout(80, 24, cluster_lines))
    return words(["".join(cell.text for cell in line) for line in lines])


def test_hosts_of_one_domain_are_distinct_in_every_panel() -> None:
    """None needs an ellipsis, and the lease keeps its place."""
    lines = panel_lines(AWS)
    assert lines[1] == "│ ip-10-0-1-23 leads lease ▇▇▇▇▇▇▇▇▇▁ votes ● ● ● 2 needed │"
    assert lines[5:8] == [
        "│ ip-10-0-1-23 leads ││ ip-10-0-1-23 votes for ip-10-0-1-23 │",
        "│ ip-10-0-2-23 ready this node ││ ip-10-0-2-23 votes for ip-10-0-1-23 │",
        "│ ip-10-0-3-23 ready ││ ip-10-0-3-23 votes for ip-10-0-1-23 │",
    ]


@pytest.mark.parametrize("state", FAULTS)
def test_top_status_and_the_page_agree_on_a_nodes_state(state: str) -> None:
    """None of them counts it as ready."""
    view = with_third_node(*FAULTS[state])
    assert any(line.startswith(f"│ web-3 {state} ") for line in panel_lines(view))
    status = words(status_lines(view))
    assert any(line.startswith(f"web-3 {state} ") for line in status)
    assert any(line.startswith("2 nodes are ready, 1 is not") for line in status)
    tiles = cluster_tiles(view, LeadershipHistoryView((), ()))
    assert f">web-3: {state}<" in tiles
    assert ">2 of 3<" in tiles


def test_remark_that_does_not_fit_is_left_out_rather_than_cut() -> None:
    """A longer state leaves no room for "this node" or for a reason."""
    unfit = replace(AWS.nodes[2], fit=False, reason="its load is far too high")
    lines = panel_lines(
        replace(AWS, elections=(replace(AWS.elections[0], leader=unfit.name),), nodes=(*AWS.nodes[:2], unfit))
    )
    assert [line.partition("││")[0] for line in lines[5:8]] == [
        "│ ip-10-0-3-23 leads, unhealthy ",
        "│ ip-10-0-1-23 ready ",
        "│ ip-10-0-2-23 ready ",
    ]


def test_stopped_node_takes_a_free_row_or_is_counted() -> None:
    """It is not among the three nodes of the title."""
    view = replace(AWS, **STOPPED)
    assert panel_lines(view, 4)[8].startswith("│ web-0 stopped 2h ago │")
    lines = panel_lines(view, 3)
    assert " 3 nodes " in lines[4]
    assert lines[8].startswith("╰─ 1 stopped ─")


def test_history_has_terms_only_in_a_pipe() -> None:
    """Even a wide terminal leaves them out."""
    report = history_report(LeadershipHistoryView(PAST, ()))
    assert str(TERM) in render(*report, width=None)
    assert "TERM" not in render(*report, width=200)
