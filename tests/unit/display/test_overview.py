"""The overview, which is the first screen of `leader top`."""

from dataclasses import replace

import pytest
from rich.cells import cell_len

from leader.base.durations import MINUTE_NS
from leader.base.snapshot import LeadershipHistoryView, RunView
from leader.display.top.header import render_header
from leader.display.top.layout import Layout
from leader.display.top.lease_lines import progress_bar
from leader.display.top.model import DashboardStateCache
from leader.display.top.widgets import is_utf8
from leader.display.verdict import verdict_messages
from leader.model.services import ServiceReport, ServiceState, ServiceStatus
from leader.problems.model import Problem
from tests.support.polling import eventually
from tests.unit.display import examples
from tests.unit.display.examples import (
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
from tests.unit.display.fakes import FakeAgent, screen, shows, top
from tests.unit.display.job_examples import JOBS, SCHEDULED, WALL_MS
from tests.unit.display.web_page import overview_data

ALL_HEALTHY = replace(HEALTHY, jobs=HEALTHY.jobs[:1])
FAILING = replace(
    HEALTHY, jobs=tuple(replace(HEALTHY.jobs[1], job=f"job-{number}", in_trouble=True) for number in range(9))
)


def rendered_lines(view, size=(150, 41), past=PAST, away="", services=None):
    """Render the header and return its lines."""
    known = overview_data(view, past, away, services=services)
    return ["".join(cell.text for cell in line).rstrip() for line in render_header(known, Layout(*size))]


def row(lines, name):
    """Return the first line with this title."""
    return next(line for line in lines if line.startswith(f"{name} "))


def test_overview_header_shows_healthy_cluster() -> None:
    """It also shows the reporting node and the time."""
    first = rendered_lines(ALL_HEALTHY)[0]
    assert first.startswith("    OK     cluster prod has no problems ")
    assert first.endswith("  prod  web-2  07:52:10 UTC")


@pytest.mark.parametrize(
    ("view", "said"),
    [
        (NO_MAJORITY, "critical   no majority, so no job can start here"),
        (VACANT, "critical   nobody leads default"),
        (PAUSED, "warning    this node is paused: kernel upgrade"),
        (UNFIT, "warning    this node fails its health check: disk /var has 2% free"),
        (
            replace(HEALTHY, jobs=(replace(HEALTHY.jobs[1], in_trouble=True),)),
            "warning    job send-mails failed",
        ),
    ],
)
def test_overview_header_shows_most_severe_problem(view, said) -> None:
    """The wording is that of `leader health`."""
    headline, worst, *_ = (line for line in rendered_lines(view) if not line.startswith("leader "))
    assert headline.split()[0] == said.split()[0].upper()
    assert worst.startswith(said)


def test_overview_is_critical_while_agent_is_offline() -> None:
    """Its last status may be out of date."""
    assert rendered_lines(ALL_HEALTHY, away="no answer")[0].startswith(" CRITICAL  no answer")


def test_overview_header_counts_problems_that_do_not_fit() -> None:
    """The worst problem keeps its remedy."""
    data = overview_data(ALL_HEALTHY)
    problems = tuple(Problem("server-down", f"server {n} is down", subject=str(n)) for n in range(9))
    report = replace(data.report, problems=problems)
    lines = [
        "".join(cell.text for cell in line)
        for line in render_header(replace(data, report=report), Layout(80, 14))
    ]
    assert sum(line.startswith("warning") for line in lines) == 2
    assert "has 9 problems (7 more in leader doctor)" in lines[0]
    assert row(lines, "do") == f"do         {verdict_messages(replace(data, report=report))[0].remedy}"


def test_header_names_only_the_first_two_failing_jobs() -> None:
    """The table has the other failures, however much room there is."""
    lines = rendered_lines(FAILING)
    assert sum(line.startswith("warning") for line in lines) == 2
    assert "more in" not in lines[0]


@pytest.mark.parametrize("view", [ALL_HEALTHY, FAILING, NO_MAJORITY, VACANT, PAUSED, large(50, 200)])
async def test_terminal_without_panels_shows_the_leader_and_14_jobs(view) -> None:
    """The header has at most seven rows."""
    agent, names = FakeAgent(view), [f"task-{number:02}" for number in range(14)]
    agent.job_report = replace(JOBS, jobs=tuple(replace(SCHEDULED, job=name) for name in names))
    async with top(agent, (79, 24)) as pilot:
        await shows(pilot, *names)
        assert screen(pilot).splitlines()[1].startswith("leader ")


async def test_filter_finds_a_job_by_its_exact_name() -> None:
    """The row has only the short one."""
    agent = FakeAgent()
    agent.job_report = JOBS
    async with top(agent, (140, 40)) as pilot:
        await shows(pilot, "python3")
        assert "5ge4" not in screen(pilot)
        await pilot.press("/", *"5ge4")
        await shows(pilot, "1 of 4 jobs", "│ python3 ")


@pytest.mark.parametrize("size", [(60, 15), (80, 24), (140, 40)])
def test_lost_majority_is_named_once_with_its_remedy(size) -> None:
    """Neither the clock nor other problems interrupt the sentence."""
    lines = rendered_lines(replace(NO_MAJORITY, jobs=FAILING.jobs), size)
    text = " ".join(" ".join(lines).split())
    assert lines[0].endswith("07:52:10 UTC")
    assert text.count("majority") == 1
    assert "no majority, so no job can start here" in text
    assert "do restore access to Redis servers c, d, e" in text


def test_lost_majority_has_each_servers_diagnosis_where_there_is_room() -> None:
    """A small screen points to the pane that has them."""
    diagnosis = NO_MAJORITY.instances[-1].problem
    assert diagnosis in "".join(rendered_lines(NO_MAJORITY))
    small = rendered_lines(NO_MAJORITY, (80, 14))
    assert diagnosis not in "".join(small)
    assert row(small, "Redis").endswith("press 3")


def test_note_is_dim_and_whole_below_a_bold_fault() -> None:
    """Its last words say how it ends."""
    note = "report left all crontabs (shown for a day, or until `leader job clear report`)"
    data = overview_data(replace(FAILING, elections=(DEFAULT,)))
    lines = render_header(replace(data, reminders=note), Layout(80, 24))
    assert lines[2][-1].style == "bold yellow"
    assert " ".join(text.text for _, text in lines[-2:]) == note
    assert {cell.style for line in lines[-2:] for cell in line} == {"dim"}


def test_last_free_row_of_the_header_shows_the_line_with_a_fault() -> None:
    """A note and a problem leave room for either the nodes, which are healthy, or the Redis servers."""
    servers = (replace(HEALTHY.instances[0], votes=False), *HEALTHY.instances[1:3])
    data = overview_data(replace(ALL_HEALTHY, instances=servers, elections=(DEFAULT,)))
    data = replace(data, reminders="alerts are muted")
    lines = ["".join(cell.text for cell in line) for line in render_header(data, Layout(150, 14))]
    assert not any(line.startswith("nodes ") for line in lines)
    assert any(line.startswith("Redis ") and "no vote" in line for line in lines)


def test_header_lists_faulty_elections_nodes_and_servers_first() -> None:
    """The input has those rows last."""
    vacant = replace(DEFAULT, election="z", leader="", takeover_in_ms=5800)
    late = replace(DEFAULT, election="y", votes=tuple(replace(vote(n), standing_ms=9000) for n in "abcde"))
    nodes = (*CLUSTER.nodes[:2], replace(CLUSTER.nodes[2], paused=True, reason="new disk"))
    lines = rendered_lines(
        replace(CLUSTER, elections=(DEFAULT, late, vacant), nodes=nodes, jobs=HEALTHY.jobs), (80, 60)
    )
    first, second, _ = (line for line in lines if line.startswith("leader "))
    assert first.endswith("z: nobody  this node may take over in 5.8s")
    assert second.endswith("▇▁▁▁▁▁▁▁▁▁  1.0s  not renewed for 9.0s")
    assert row(lines, "nodes").endswith(" 1 paused: web-3; 2 ready: web-1, web-2")
    assert " no vote: e; 4 of 5" in row(lines, "Redis")


def test_overview_shows_how_long_election_has_been_leaderless() -> None:
    """The duration comes from the history."""
    ended = replace(PAST[2], ended="2026-11-25T07:52:06Z")
    view = replace(CLUSTER, elections=(replace(DEFAULT, leader=""),))
    assert "nobody" in row(rendered_lines(view, past=(ended,)), "leader")
    assert "for 4s; this node may take over in 8.1s" in row(rendered_lines(view, past=(ended,)), "leader")


@pytest.mark.parametrize("size", [(40, 8), (60, 14), (80, 23), (119, 30), (120, 30), (150, 41), (220, 59)])
@pytest.mark.parametrize("view", [HEALTHY, NO_MAJORITY, large(50, 200)], ids=["healthy", "cut off", "large"])
def test_overview_fits_terminal_size(view, size) -> None:
    """It exceeds neither the width nor the height."""
    known = overview_data(view)
    lines = render_header(known, Layout(*size))
    assert len(lines) <= size[1]
    assert all(cell_len("".join(cell.text for cell in line).rstrip()) <= size[0] for line in lines)


def test_header_counts_the_elections_that_do_not_fit() -> None:
    """The jobs keep most of the screen."""
    leaders = [line for line in rendered_lines(large(50, 200), (80, 24)) if line.startswith("leader ")]
    assert len(leaders) == 2
    assert leaders[-1].endswith("48 more: press 1")


def test_header_lists_failing_services_first() -> None:
    """An agent that reports none is not taken to have none."""
    services = [
        ServiceStatus("default", name, "a", True, {"a": ServiceReport("default", name, state)})
        for name, state in (("beat", ServiceState.RUNNING), ("worker", ServiceState.FAILING))
    ]
    lines = [row(rendered_lines(HEALTHY, services=each), "services")[11:] for each in (services, None)]
    assert lines == ["worker is failing on a; beat is running on a", "not reported by this agent"]
    assert "services" not in "".join(rendered_lines(HEALTHY, services=[]))


def test_late_poll_shows_neither_a_late_renewal_nor_silent_nodes() -> None:
    """A large cluster is polled less often."""
    state = DashboardStateCache(lambda _report: {})
    state.update(FakeAgent(replace(ALL_HEALTHY, elections=(DEFAULT,))).verdict(), 0)
    text = "\n".join(rendered_lines(state.data_at(MINUTE_NS, WALL_MS).view))
    assert ("3 ready" in text, "not renewed" in text) == (True, False)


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


def test_progress_bar_scales_with_the_remaining_lease() -> None:
    """Only an expired lease looks empty."""
    assert [progress_bar(left, 10_000) for left in (0, 1, 5000, 10_000)] == [
        "▁" * 10, "▇" + "▁" * 9, "▇" * 5 + "▁" * 5, "▇" * 10,
    ]  # fmt: skip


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
        await shows(pilot, "votes * * * * *", "+- 1 Elections")
        await pilot.press("1")
        await shows(pilot, "#########_")
        for key in ("1", "d", "n", "question_mark"):
            assert screen(pilot).isascii()
            await pilot.press(key)
            await pilot.pause()
        await shows(pilot, "+ done  * ended  x failed")


async def test_elections_and_nodes_fill_the_overview_until_a_job_exists() -> None:
    """Enter opens the selected election."""
    agent = FakeAgent(replace(HEALTHY, jobs=()))
    async with top(agent, (79, 24)) as pilot:
        await shows(pilot, "ELECTION", "VERSION", "web-3")
        await pilot.press("end", "enter")
        await shows(pilot, "election reports:")
        await pilot.press("escape")
        agent.job_report = JOBS
        await shows(pilot, "RECENT", "send-mails", "archive")
        await eventually(lambda: "VERSION" not in screen(pilot))


async def test_escape_clears_the_filter_and_then_returns_to_the_overview() -> None:
    """Tab and the right arrow open the next pane."""
    async with top(FakeAgent(HEALTHY)) as pilot:
        await shows(pilot, "RECENT")
        await pilot.press("tab", "right", "slash", *"web-3", "enter", "escape")
        await shows(pilot, "VERSION", "web-1")
        await pilot.press("escape")
        await shows(pilot, "RECENT")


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


def test_paused_or_unhealthy_node_announces_no_takeover() -> None:
    """It will not claim the vacant election."""
    vacant = examples.VACANT
    for agent in (vacant, replace(vacant, pause=examples.PAUSED.pause), replace(vacant, unfit="disk full")):
        screen = render_header(overview_data(agent, ()), Layout(110, 40))
        assert any("may take over" in cell.text for line in screen for cell in line) is (agent is vacant)
