"""The leaders, nodes and Redis servers in `leader status` on a terminal."""

from dataclasses import replace

import pytest

from leader.base.snapshot import StoppedNodeView
from leader.display.cluster_summary import cluster_summary
from leader.display.servers import describe_server_states
from leader.display.table import TableData
from leader.problems.kinds import ProblemKind
from leader.problems.model import Problem, ProblemReport
from leader.problems.verdict import Verdict
from tests.unit.display.examples import (
    NO_MAJORITY,
    PAST,
    PAUSE,
    instance,
    three_machines,
    vote,
)
from tests.unit.display.panel_examples import ELECTION, SERVER_DOWN, THREE, with_nodes
from tests.unit.display.recordings import assert_recorded

VACANT = replace(ELECTION, leader="", reason="it waits for the last lease to expire")


def summary(view, *problems, leaderships=(), width=80):
    """Return the summary of a cluster with these problems."""
    return cluster_summary(Verdict(view, ProblemReport(view.node, 0, problems)), leaderships, width)


def first_lines(elections, *problems, leaderships=(), view=THREE):
    """Return the texts above the table."""
    parts = summary(replace(view, elections=tuple(elections)), *problems, leaderships=leaderships)
    return [part.text for part in parts[: [type(part) for part in parts].index(TableData)]]


def led_by(*leaders):
    """Return an election for each leader, named e0, e1 and so on."""
    return [replace(ELECTION, election=f"e{n}", leader=leader) for n, leader in enumerate(leaders)]


@pytest.mark.parametrize(
    ("elections", "lines"),
    [
        ([ELECTION], ["web-1 leads"]),
        (
            led_by("web-1", "web-2", "web-3"),
            ["web-1 leads e0", "web-2 (this node) leads e1", "web-3 leads e2"],
        ),
        (led_by("a", "b", "c", "d", "d"), ["4 nodes lead 5 elections"]),
        ([VACANT], ["nobody leads", f"this node does not lead: {VACANT.reason}"]),
        (
            [*led_by("a", "b", "c", "d"), replace(VACANT, reason="")],
            ["nobody leads default", "4 nodes lead 4 elections"],
        ),
        (
            [replace(VACANT, reason=""), replace(VACANT, election="reports", unknown="no majority")],
            ["who leads default, reports is unknown"],
        ),
    ],
)
def test_summary_begins_with_the_leaders(elections, lines):
    """More than three leaders are only counted."""
    assert first_lines(elections) == lines


def test_missing_leader_is_named_unless_the_verdict_does_that():
    """Another problem does not hide it. Without a majority, the verdict has the reason too."""
    no_leader, other = Problem(ProblemKind.NO_LEADER, "nobody leads"), Problem(ProblemKind.PAUSED, "paused")
    reason = f"this node does not lead: {VACANT.reason}"
    assert first_lines([VACANT], no_leader, other, view=SERVER_DOWN) == [reason]
    assert first_lines([VACANT], other, view=NO_MAJORITY) == ["nobody leads"]


@pytest.mark.parametrize(
    ("minutes", "line"),
    [
        ((12, 12), "web-1 has led e0, e1 for 12m"),
        ((30, 12), "web-1 has led e0, e1 for at least 12m"),
        ((12,), "web-1 leads e0, e1"),
    ],
)
def test_leader_of_several_elections_has_led_for_the_shortest_of_their_times(minutes, line):
    """If one of the times is unknown, none is shown."""
    past = [replace(PAST[0], election=f"e{n}", lasted_ms=each * 60_000) for n, each in enumerate(minutes)]
    assert first_lines(led_by("web-1", "web-1"), leaderships=past) == [line]


@pytest.mark.parametrize(
    ("changes", "fault", "can_vote"),
    [
        ({}, "", True),
        ({"votes": False, "answered_ms_ago": None}, "no vote so far", False),
        ({"votes": False, "answered_ms_ago": 4999}, "no vote", False),
        ({"votes": False, "answered_ms_ago": 5000}, "silent for 5s", False),
        ({"problem": "it is slow"}, "has a problem", True),
        ({"name": "restarted"}, "cannot vote yet", False),
    ],
)
@pytest.mark.parametrize(("tolerates", "colour"), [(0, "yellow"), (-1, "red")])
def test_servers_fault_is_red_only_if_it_costs_the_majority(changes, fault, can_vote, tolerates, colour):
    """A server is silent after half a lease."""
    election = replace(ELECTION, votes=(vote("restarted", "fresh"),))
    view = replace(
        THREE, tolerates=tolerates, elections=(election,), instances=(replace(instance("a"), **changes),)
    )
    (server,) = describe_server_states(view)
    assert (server.fault, server.can_vote, server.style) == (fault, can_vote, colour if fault else "")


def test_table_totals_and_reasons_match_their_recording():
    """A reason that the verdict already gives is left out."""
    unfit, paused = {"fit": False, "reason": "its load is high"}, {"paused": True, "reason": "by root"}
    servers = *map(instance, "abcdefg"), instance("h", "it is down")
    odd_servers = replace(instance("a"), round_trip_ms=None), replace(instance("b"), problem="it is slow")
    stopped = {"stopped": (StoppedNodeView("web-0", 1000),), "stopped_count": 1}
    cases = {
        "five nodes keep their order": summary(with_nodes({}, {}, {}, {}, unfit)),
        "of six nodes, the faulty one comes first": summary(with_nodes({}, {}, {}, {}, {}, unfit)),
        "seven servers keep their order": summary(replace(with_nodes(*[{}] * 8), instances=servers[1:])),
        "of eight servers, the faulty one comes first": summary(
            replace(with_nodes(*[{}] * 8), instances=servers)
        ),
        "no spare server": summary(SERVER_DOWN),
        "no current latency": summary(replace(THREE, instances=odd_servers)),
        "no majority": summary(NO_MAJORITY),
        "no registered node": summary(with_nodes()),
        "a stopped node": summary(replace(THREE, **stopped)),
        "the verdict explains web-1": summary(
            with_nodes(unfit, {}, unfit),
            Problem(ProblemKind.UNFIT, "unfit", node="web-1"),
            Problem(ProblemKind.FAILED, "failed", node="web-3"),
        ),
        "this node is paused": summary(replace(with_nodes({}, paused, paused), pause=PAUSE)),
    }
    assert_recorded("cluster-summary", cases)


@pytest.mark.parametrize(
    ("node_chars", "server_chars", "width", "widths"),
    [
        (40, 40, 200, [40, 40]),
        (40, 40, 80, [24, 23]),
        (14, 40, 80, [14, 33]),
        (40, 14, 80, [33, 14]),
        (40, 5, 80, [35, 5]),
        (40, 40, 57, [12, 12]),
        (40, 40, 56, [37, 40]),
        (40, 60, 40, [21, 30]),
        (40, 40, 20, [12, 12]),
    ],
)
def test_names_of_nodes_and_servers_share_the_width(node_chars, server_chars, width, widths):
    """Each gets half of the room, and what the other does not need. Below 57 columns, each has a table."""
    node, server = "n" * node_chars, "s" * server_chars
    view = replace(three_machines([node, "b"]), instances=(instance(server), instance("t")))
    tables = [part for part in summary(view, width=width) if isinstance(part, TableData)]
    names = [cell.text for table in tables for cell in table.rows[0] if cell.text.startswith(("nn", "ss"))]
    assert list(map(len, names)) == widths
    assert len(tables) == (1 if width >= 57 else 2)
