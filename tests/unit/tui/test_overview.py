"""The overview, which is the first screen of `leader top`."""

from dataclasses import replace

import pytest
from rich.cells import cell_len

from leader.base.snapshot import JobView, LeadershipHistoryView, RunView, StallOrClockJumpView
from leader.problems.problem_rules import report_from_status
from leader.problems.verdict import Verdict
from leader.tui.job_list import summarize_jobs
from leader.tui.top.overview import DashboardOverviewData, fair_shares, render_overview
from leader.tui.top.past import build_timeline
from leader.tui.top.rows import progress_bar, sparkline
from leader.tui.top.widgets import is_utf8
from tests.unit.tui import examples
from tests.unit.tui.examples import (
    CLUSTER,
    DEFAULT,
    HEALTHY,
    NO_MAJORITY,
    PAST,
    PAUSED,
    UNFIT,
    VACANT,
    large,
    vote,
)
from tests.unit.tui.fakes import WALL_MS, FakeAgent, screen, shows, top
from tests.unit.tui.job_examples import JOBS

ALL_HEALTHY = replace(HEALTHY, jobs=HEALTHY.jobs[:1])


def overview_data(view, past=PAST, offline_message=""):
    """Derive the problems from a view, and add the example jobs if it has any."""
    problems = report_from_status(view, view.jobs, (), WALL_MS)
    jobs = summarize_jobs(JOBS, problems.problems) if view.jobs else []
    return DashboardOverviewData(
        view, LeadershipHistoryView(past, ()), jobs, Verdict(view, problems), WALL_MS, offline_message
    )


def rendered_lines(view, size=(150, 41), past=PAST, away=""):
    """Render the overview and return its lines."""
    known = overview_data(view, past, away)
    return ["".join(cell.text for cell in line).rstrip() for line in render_overview(known, size, 1)]


def row(lines, name):
    """Return the first line in which a block's row starts with this name."""
    return next(line for line in lines if line.startswith(f"{name} ") or f"   {name} " in line)


def test_overview_header_shows_healthy_cluster() -> None:
    """It also shows the reporting node and the time."""
    first = rendered_lines(ALL_HEALTHY)[0]
    assert first.startswith("    OK     cluster prod has no problems ")
    assert first.endswith("  prod  web-2  07:52:10")


@pytest.mark.parametrize(
    ("view", "said"),
    [
        (NO_MAJORITY, " CRITICAL  no majority: 2 of 5 instances answer"),
        (VACANT, " CRITICAL  nobody leads default"),
        (PAUSED, " WARNING   this node is paused: kernel upgrade"),
        (UNFIT, " WARNING   this node fails its health check: disk /var has 2% free"),
        (
            replace(HEALTHY, jobs=(replace(HEALTHY.jobs[1], in_trouble=True),)),
            " WARNING   job send-mails failed",
        ),
    ],
)
def test_overview_header_shows_most_severe_problem(view, said) -> None:
    """The wording is that of `leader health`."""
    assert rendered_lines(view)[0].startswith(said)


def test_overview_is_critical_while_agent_is_offline() -> None:
    """Its last status may be out of date."""
    assert rendered_lines(ALL_HEALTHY, away="no answer")[0].startswith(" CRITICAL  no answer")


def test_overview_header_counts_problems_that_do_not_fit() -> None:
    """This happens in a small terminal."""
    lines = rendered_lines(NO_MAJORITY, (80, 14))
    assert lines[1].endswith("; 4 more")
    assert lines[2].startswith("ELECTIONS")


def test_overview_blocks_list_most_severe_row_first() -> None:
    """The input has those rows last."""
    vacant = replace(DEFAULT, election="z", leader="", takeover_in_ms=5800)
    late = replace(DEFAULT, election="y", votes=tuple(replace(vote(n), standing_ms=9000) for n in "abcde"))
    nodes = (*CLUSTER.nodes[:2], replace(CLUSTER.nodes[2], paused=True, reason="new disk"))
    lines = rendered_lines(
        replace(CLUSTER, elections=(DEFAULT, late, vacant), nodes=nodes, jobs=HEALTHY.jobs), (80, 60)
    )
    titles = {line.split()[0]: place for place, line in enumerate(lines) if "─ press" in line}
    assert lines[titles["ELECTIONS"] + 1].split()[:2] == ["z", "nobody"]
    assert lines[titles["ELECTIONS"] + 1].endswith("this node may take over in 5.8s")
    assert lines[titles["ELECTIONS"] + 2].endswith("▇▁▁▁▁▁▁▁▁▁   1.0s  not renewed for 9.0s")
    assert lines[titles["NODES"] + 1].startswith("web-3  paused")
    assert lines[titles["NODES"] + 1].endswith("new disk")
    assert lines[titles["REDIS"] + 1].startswith("e  no vote")
    assert lines[titles["JOBS"] + 1].startswith("send-mails")


def test_overview_shows_how_long_election_has_been_leaderless() -> None:
    """The duration comes from the history."""
    ended = replace(PAST[2], ended="2026-11-25T07:52:06Z")
    view = replace(CLUSTER, elections=(replace(DEFAULT, leader=""),))
    assert "nobody" in row(rendered_lines(view, past=(ended,)), "default")
    assert "for 4.0s; this node may take over in 8.1s" in row(rendered_lines(view, past=(ended,)), "default")


@pytest.mark.parametrize("size", [(40, 8), (60, 14), (80, 23), (119, 30), (120, 30), (150, 41), (220, 59)])
@pytest.mark.parametrize("view", [HEALTHY, NO_MAJORITY, large(50, 200)], ids=["healthy", "cut off", "large"])
def test_overview_fits_terminal_size(view, size) -> None:
    """It exceeds neither the width nor the height."""
    known = overview_data(view)
    lines = render_overview(known, size, 1)
    assert len(lines) <= size[1]
    assert all(cell_len("".join(cell.text for cell in line).rstrip()) <= size[0] for line in lines)


@pytest.mark.parametrize("size", [(80, 23), (80, 60), (120, 50), (150, 41)])
@pytest.mark.parametrize("view", [HEALTHY, NO_MAJORITY, VACANT], ids=["healthy", "cut off", "vacant"])
def test_overview_truncates_nothing_while_lines_are_spare(view, size) -> None:
    """Long text wraps into the spare lines."""
    lines = [line for line in rendered_lines(view, size) if line]
    assert len(lines) == size[1] or not any("…" in line for line in lines)


def test_overview_block_title_counts_hidden_rows() -> None:
    """A large block leaves room for the others."""
    lines = rendered_lines(large(50, 200), (80, 23))
    assert [line.split("─")[0].rstrip() for line in lines if "─ press" in line] == [
        "ELECTIONS  45 more",
        "JOBS  none yet",
        "NODES  195 more",
        "REDIS SERVERS  1 more  4 of 5 instances answer; 1 more may fail",
        "RECENT EVENTS  2 more",
    ]


def test_overview_puts_short_rows_in_columns() -> None:
    """A wide terminal shows twice as many nodes."""
    lines = rendered_lines(large(50, 200), (220, 59))
    assert max(line.count("ready") for line in lines) >= 2


def test_overview_sanitizes_control_characters() -> None:
    """Names, reasons and messages from other nodes cannot control the terminal."""
    bad = "a\x1b[31m\n"
    view = replace(
        CLUSTER,
        cluster=bad,
        node=bad,
        verdict=bad,
        elections=(replace(DEFAULT, election=bad, leader=bad), replace(DEFAULT, leader="", unknown=bad)),
        nodes=(replace(CLUSTER.nodes[0], name=bad, paused=True, reason=bad),),
        instances=(replace(CLUSTER.instances[0], name=bad, server=bad, problem=bad),),
        jobs=(replace(HEALTHY.jobs[0], job=bad, runs=(RunView("", bad, bad, 1, 0, 0, 0),)),),
    )
    past = (replace(PAST[2], election=bad, node=bad, reason=bad),)
    assert all(line.isprintable() for line in rendered_lines(view, past=past))


def test_fair_shares_satisfies_small_requests_first() -> None:
    """The larger requests share the rest equally."""
    assert fair_shares([2, 50, 200], 32) == [2, 15, 15]
    assert fair_shares([2, 3], 10) == [2, 3]


def test_progress_bar_and_sparkline_scale_with_values() -> None:
    """They show the remaining lease and the response times."""
    assert [progress_bar(left, 10_000) for left in (0, 1, 5000, 10_000)] == [
        "▁" * 10, "▇" + "▁" * 9, "▇" * 5 + "▁" * 5, "▇" * 10,
    ]  # fmt: skip
    assert sparkline((0.1, 0.5, 1, 4, 1000)) == "▁▁▂▄█"


def test_timeline_describes_leader_changes_incidents_and_job_failures() -> None:
    """It gives the old and new leader with the reason, and when a job failed and recovered."""
    runs = [
        RunView(f"2026-11-25T07:1{place}:00Z", state, "web-1", 1, 0, 0, code)
        for place, state, code in ((4, "running", None), (3, "done", 0), (2, "failed", 3), (1, "failed", 3))
    ]
    incident = StallOrClockJumpView(
        "frozen", "2026-11-25T07:30:00Z", 5, 3000, "the agent stood still for 3 s"
    )
    told = build_timeline(
        LeadershipHistoryView(PAST, (incident,)), [JobView("report", "default", 0, 0, tuple(runs))]
    )
    assert [(one.at[11:16], one.message) for one in told] == [
        ("07:30", "the agent stood still for 3 s"),
        ("07:13", "job report recovered on web-1"),
        ("07:11", "job report failed on web-1, exit 3"),
        ("06:59", "web-2 lost it, web-1 leads 11s later: the agent stood still for 14 s"),
        ("06:00", "web-7 leads"),
        ("07:00", "web-3 handed over to web-2: handed over to web-2"),
        ("06:50", "web-3 leads"),
    ]


@pytest.mark.parametrize(
    ("reason", "expected"),
    [("this node was paused", "it was paused"), ("this node's agent was down", "this node's agent was down")],
)
def test_timeline_replaces_this_node_only_where_it_means_the_former_leader(reason, expected) -> None:
    """The possessive form refers to the node that reports an unobserved end."""
    history = LeadershipHistoryView((replace(PAST[0], ended="2026-11-25T07:50:00Z", reason=reason),), ())
    assert build_timeline(history, [])[0].message.endswith(f": {expected}")


@pytest.mark.parametrize(
    ("environment", "said"),
    [
        ({"LANG": "de_DE.UTF-8"}, True),
        ({"LANG": "en_US.UTF-8", "LC_ALL": "C"}, False),
        ({"LC_CTYPE": "C.utf8", "LANG": "C"}, True),
        ({"LANG": "en_US.UTF-8", "TERM": "linux"}, False),
        ({}, False),
    ],
)
def test_is_utf8_follows_locale_except_on_linux_console(environment, said) -> None:
    """The Linux console has few glyphs, whatever the locale."""
    assert is_utf8(environment) is said


async def test_without_utf_8_every_screen_is_in_ascii() -> None:
    """This includes dialogs. Each replacement character keeps the original width."""
    agent = FakeAgent(HEALTHY)
    agent.past = LeadershipHistoryView(PAST, ())
    async with top(agent, in_ascii=True) as pilot:
        await shows(pilot, "#########_", "__.-._", "web-7 leads")
        for key in ("1", "d", "n", "question_mark"):
            assert screen(pilot).isascii()
            await pilot.press(key)
            await pilot.pause()
        await shows(pilot, "+ done  x failed")


async def test_enter_opens_selected_block_and_escape_returns() -> None:
    """The arrow keys select the block. Escape first clears a filter, if there is one."""
    async with top(FakeAgent(HEALTHY)) as pilot:
        await shows(pilot, "ELECTIONS")
        await pilot.press("down", "down", "enter")
        await shows(pilot, "NODE", "VERSION")
        await pilot.press("slash", *"web-3", "enter", "escape")
        await shows(pilot, "VERSION", "web-1")
        await pilot.press("escape")
        await shows(pilot, "ELECTIONS")
        await pilot.press("up", "up", "slash", *"bill", "enter")
        await shows(pilot, "LEASE LEFT", "/bill")


async def test_step_down_needs_no_selection_with_single_election() -> None:
    """With several elections, one must be selected first."""
    agent = FakeAgent(replace(HEALTHY, elections=HEALTHY.elections[2:]))
    async with top(agent) as pilot:
        await shows(pilot, "reports")
        await pilot.press("d")
        await shows(pilot, "hands reports over")
        await pilot.press("y")
        await shows(pilot, "web-3 may lead reports now")
        agent.view = HEALTHY
        agent.publish({"event": "gained", "at": "2026-11-25T07:52:10Z"})
        await shows(pilot, "billing-export")
        await pilot.press("d")
        await shows(pilot, "choose an election in pane 1 first")
    assert agent.calls == ["step-down reports"]


async def test_events_pane_includes_history_from_before_start() -> None:
    """Each event appears once."""
    agent = FakeAgent()
    agent.past = LeadershipHistoryView(PAST, ())
    async with top(agent, (100, 24)) as pilot:
        await shows(pilot, "web-7 leads")
        await pilot.press("4")
        await shows(pilot, "06:59:49  ended", "the agent stood still for 14 s")
        assert screen(pilot).count("06:59:49") == 1


def test_paused_or_unhealthy_node_announces_no_takeover() -> None:
    """It will not claim the vacant election."""
    vacant = examples.VACANT
    for agent in (vacant, replace(vacant, pause=examples.PAUSED.pause), replace(vacant, unfit="disk full")):
        screen = render_overview(overview_data(agent, ()), (110, 40), 1)
        assert any("may take over" in cell.text for line in screen for cell in line) is (agent is vacant)
