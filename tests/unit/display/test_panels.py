"""The panels of `leader top`, on an in-memory terminal."""

from dataclasses import replace
from itertools import product

import pytest
from rich.cells import cell_len

from leader.base.durations import SECOND_NS
from leader.base.sentence import Sentence
from leader.base.snapshot import LeadershipHistoryView
from leader.display.job_list import JobStatusPresenter
from leader.display.short_names import ShortNames
from leader.display.top.cluster_panels import cluster_panels
from leader.display.top.election_panel import election_panel, timeline
from leader.display.top.event_panel import event_panel
from leader.display.top.events import leader_events
from leader.display.top.layout import Layout
from leader.display.top.model import DashboardStateCache
from leader.model.job_status import JobDisableRecord, JobRunSummary
from leader.problems.model import Problem
from tests.support.polling import eventually
from tests.unit.display.examples import (
    DEAD,
    DEFAULT,
    HEALTHY,
    NO_MAJORITY,
    PAUSED,
    TERM,
    UNANIMOUS,
    UNFIT,
    VACANT,
    instance,
    large,
    vote,
)
from tests.unit.display.fakes import FakeAgent, screen, shows, top
from tests.unit.display.job_examples import JOBS, LINE, SCHEDULED, WALL_MS
from tests.unit.display.panel_examples import (
    HISTORY,
    LEADING,
    PLAIN_JOB,
    SERVER_DOWN,
    THREE,
    leadership,
    text_of,
    words_of,
)
from tests.unit.display.web_page import overview_data


def agent_with_jobs(view, count: int) -> FakeAgent:
    """Return an agent with this many jobs that have never run."""
    agent = FakeAgent(view)
    agent.job_report = replace(JOBS, jobs=tuple(replace(SCHEDULED, job=f"task-{n:04}") for n in range(count)))
    return agent


def with_long_names(view):
    """Give each node, server and election a name of about 60 characters, and add two servers."""

    def longer(name: str) -> str:
        return name and f"a-rather-long-prefix-that-all-of-the-names-have-in-common-{name}"

    return replace(
        view,
        node=longer(view.node),
        majority=4,
        nodes=tuple(replace(node, name=longer(node.name)) for node in view.nodes),
        instances=tuple(instance(longer(name), DEAD.format(name) * (name == "g")) for name in "abcdefg"),
        elections=tuple(
            replace(
                each,
                election=longer(each.election),
                leader=longer(each.leader),
                votes=tuple(vote(longer(name), holder=longer(each.leader)) for name in "abcdef"),
            )
            for each in view.elections
        ),
    )


# The layout.


PANEL_TITLES = "1 Election", "2 Nodes", "3 Redis servers", "4 Events", "5 Jobs"


@pytest.mark.parametrize(
    ("size", "job_count", "has_panels"),
    [((80, 24), 5, True), ((80, 22), 2, True), ((80, 21), 1, False), ((79, 50), 1, False)],
)
async def test_panels_need_80x22(size, job_count, has_panels) -> None:
    """A terminal of 24 rows has only 23 inside tmux."""
    async with top(agent_with_jobs(THREE, job_count), size) as pilot:
        await shows(pilot, "? help", "web-1", "task-0000")
        assert {title in screen(pilot) for title in PANEL_TITLES} == {has_panels}


async def test_jobs_get_the_room_of_uneventful_panels_until_a_fault_brings_them_back() -> None:
    """The header stands in for the nodes and servers. The frame counts the jobs that are out of view."""
    agent = agent_with_jobs(THREE, 15)
    async with top(agent) as pilot:
        await shows(pilot, "1 Election", "3 of 3", "task-0012", "15 jobs", "↓ 2 below")
        assert [title for title in PANEL_TITLES if title in screen(pilot)] == ["1 Election", "5 Jobs"]
        await pilot.press("end")
        await shows(pilot, "task-0014", "↑ 2 above")
        agent.view = SERVER_DOWN
        await shows(pilot, "2 Nodes", "3 Redis servers", "silent for")


@pytest.mark.parametrize("size", [(80, 24), (100, 30), (140, 40)])
async def test_columns_of_the_jobs_are_the_same_in_every_state(size) -> None:
    """People look for a value where they last saw it."""
    run = JobRunSummary("id", "done", "web-1", 1, WALL_MS - 52_000, 900, 0, manual=False)
    done = replace(SCHEDULED, recent=("done",), last_result=run, runs=(run,))
    failure = replace(run, state="failed", code=127, duration_ms=3_700_000)
    active, lost = replace(run, state="running", node="web-3"), replace(run, state="interrupted")
    states = {
        "never run": SCHEDULED,
        "done": done,
        "running": replace(done, running=(active,), runs=(active,)),
        "exit 127": replace(
            done, recent=("failed",) * 10, last_result=failure, failure=failure, runs=(failure,)
        ),
        "interrupted": replace(done, recent=("interrupted",), last_result=lost, failure=lost, runs=(lost,)),
        "disabled": replace(done, disabled=JobDisableRecord(WALL_MS, None, "", "root", "a")),
    }
    titles = set()
    for text, job in states.items():
        agent = FakeAgent(THREE)
        agent.job_report = replace(JOBS, jobs=(job,))
        async with top(agent, size) as pilot:
            await shows(pilot, " RECENT ", "archive", text)
            titles.add(next(line for line in screen(pilot).splitlines() if " RECENT " in line))
    assert len(titles) == 1, titles


async def test_enlarging_the_jobs_keeps_the_filter_and_the_selected_job() -> None:
    """So does the way back."""
    async with top(agent_with_jobs(THREE, 15), (140, 40)) as pilot:
        await shows(pilot, "task-0014")
        await pilot.press("/", *"001", "enter", "end")
        for key in "50":
            await pilot.press(key)
            await shows(
                pilot, f"╭─ {'5 Jobs' if key == '5' else '4 Events'}", "6 of 15 jobs", "╭─ task-0014 "
            )


@pytest.mark.parametrize("cluster_size", [1, 3, 200])
@pytest.mark.parametrize("job_count", [0, 1, 15, 2000])
def test_every_size_with_panels_leaves_two_jobs_below_a_full_header(cluster_size, job_count) -> None:
    """A notification takes one of those two lines."""
    view = replace(THREE, nodes=THREE.nodes[:1] * cluster_size, instances=THREE.instances[:1])
    for size in product((80, 119, 120), range(22, 70)):
        layout = Layout().updated(size, view, job_count)
        header_rows = min(layout.max_header_rows, max(6, layout.height // 4))
        for other_rows, job_lines in ((header_rows, 2), (header_rows + 1, 1)):
            rows = layout.overview_rows(other_rows, job_count or 1, 0)
            used = other_rows + 4 + layout.cluster_rows + rows.events_above + rows.job + 1
            assert layout.has_panels
            assert layout.height - used - 3 >= min(job_lines, job_count or 1), size


@pytest.mark.parametrize("view", [THREE, SERVER_DOWN, NO_MAJORITY, VACANT, with_long_names(large(50, 200))])
async def test_80x24_shows_two_problems_and_a_remedy(view) -> None:
    """The further problems are too long for the header, and the jobs scroll."""
    agent = agent_with_jobs(view, 2000)
    agent.problems = tuple(Problem("drift", f"drift {n} " + "word " * 60, subject=str(n)) for n in range(5))
    async with top(agent) as pilot:
        await shows(pilot, "1 Election", "5 Jobs", "task-0000", "task-0001", "below", "? help")
        titles = [line.split(" ")[0] for line in screen(pilot).partition("╭")[0].splitlines()]
        first, remedy, second, *_ = filter(None, titles)
        assert ({first, second} <= {"critical", "warning"}, remedy) == (True, "do")


@pytest.mark.parametrize(("job_count", "event_lines"), [(15, 8), (20, 4), (2000, 3)])
async def test_events_get_the_rows_that_the_jobs_do_not_need(job_count, event_lines) -> None:
    """They take at most a quarter of the screen."""
    async with top(agent_with_jobs(THREE, job_count), (100, 40)) as pilot:
        await shows(pilot, "4 Events", "5 Jobs")
        lines = screen(pilot).splitlines()
        events, jobs = (
            next(n for n, line in enumerate(lines) if it in line) for it in ("4 Events", "5 Jobs")
        )
        assert jobs - events - 2 == event_lines


@pytest.mark.parametrize("size", [(80, 34), (100, 34), (140, 34)])
async def test_200_nodes_7_servers_and_50_elections_with_long_names_stay_readable(size) -> None:
    """The faulty node and server come first, and each name keeps the end in which it differs."""
    view = large(50, 200)
    view = with_long_names(replace(view, nodes=(*view.nodes[:-1], replace(view.nodes[-1], paused=True))))
    async with top(agent_with_jobs(view, 2000), size) as pilot:
        await shows(pilot, "6 of 7, 4 needed", "48 more, each with a leader", "2000 jobs")
        await shows(pilot, "199  paused", "195 more, all fine", "-g  silent for 40s", "2 more, all fine")
        await shows(pilot, "on-00: ", "e-000 ")
        framed = [line for line in screen(pilot).splitlines() if line[0] in "╭│╰"]
        assert {(cell_len(line), line[-1] in "╮│╯") for line in framed} == {(size[0], True)}


async def test_enlarged_jobs_at_80x24_keep_the_ends_of_long_names() -> None:
    """The header still names the leaders."""
    agent = agent_with_jobs(with_long_names(large(50, 200)), 2000)
    jobs = (replace(job, job=f"{'synchronise-' * 4}{job.job}") for job in agent.job_report.jobs)
    agent.job_report = replace(JOBS, jobs=tuple(jobs))
    async with top(agent) as pilot:
        await pilot.press("5")
        await shows(pilot, "node-000", *(f"task-{number:04}" for number in range(13)))


@pytest.mark.parametrize("width", [80, 81, 119, 120, 200])
@pytest.mark.parametrize(
    "view", [THREE, HEALTHY, NO_MAJORITY, VACANT, PAUSED, UNFIT, replace(THREE, elections=(), nodes=())]
)
def test_panels_fill_their_width_and_contain_no_control_character(view, width) -> None:
    """Names and reasons come from other machines, and may have wide characters."""
    bad = "名前\x1b[31m\n{0}" * 9
    view = replace(
        view,
        nodes=(*view.nodes, replace(THREE.nodes[0], name=bad, reason=bad)),
        instances=(instance(bad), *view.instances),
        elections=tuple(replace(each, leader=each.leader and bad) for each in view.elections),
    )
    past = (
        leadership(bad, "07:50:00"),
        replace(leadership(bad, "07:00:00", "07:49:00", "unfit"), reason=bad),
    )
    lines = [
        *election_panel(overview_data(view, past), width),
        *cluster_panels(view, Layout(width, 40, 5)),
        *event_panel(
            list(leader_events(past, ShortNames(), has_election_names=True)), 0, WALL_MS, (width, 8)
        ),
    ]
    assert {(cell_len(line), line.isprintable()) for line in text_of(lines).split("\n")} == {(width, True)}


async def test_every_pane_works_at_40x10() -> None:
    """Each has the header, its column titles and a row."""
    async with top(agent_with_jobs(THREE, 3), (40, 10)) as pilot:
        for key, text in zip(
            "012345", ("task-0000", "default", "web-1", "votes", "none yet", "task-0000"), strict=True
        ):
            await pilot.press(key)
            await shows(pilot, "OK", "leader     web-1", text, "q quit")


async def test_number_keys_enlarge_a_panel_below_the_same_header() -> None:
    """Pane 1 also has the lease, the generation and the version."""
    async with top(agent_with_jobs(THREE, 3)) as pilot:
        for key, title in zip(
            "12345", ("Elections", "Nodes", "Redis servers", "Events", "Jobs"), strict=True
        ):
            await pilot.press(key)
            await shows(pilot, f"╭─ {key} {title} ", "cluster prod has no problems", "leader     web-1")
            assert screen(pilot).count("╭") == 1
        await pilot.press("1")
        await shows(pilot, "lease 10s, settings version 3, leader 0.1.0")
        await pilot.resize_terminal(60, 15)
        await eventually(lambda: "╭" not in screen(pilot))
        await shows(pilot, "lease 10s, settings version 3, leader 0.1.0")


@pytest.mark.parametrize("size", [(80, 24), (140, 40), (79, 24)])
@pytest.mark.parametrize("job_count", [0, 3])
async def test_no_screen_of_the_overview_or_its_panes_has_a_domain_a_term_or_a_build(size, job_count) -> None:
    """The problem and its remedy name a node too."""
    domain, build = ".eu-west-1.compute.internal", "0.10.0.post20270105"
    view = replace(
        THREE,
        node=THREE.node + domain,
        version=build,
        nodes=tuple(replace(node, name=node.name + domain, version=build) for node in THREE.nodes),
        elections=(replace(THREE.elections[0], leader=f"web-1{domain}"),),
    )
    agent = agent_with_jobs(view, job_count)
    agent.past = LeadershipHistoryView(tuple(replace(it, node=it.node + domain) for it in HISTORY), ())
    node = Sentence(t"{view.nodes[2].name:node}")
    agent.problems = (Problem("drift", node + " differs", own_remedy="repair " + node),)
    async with top(agent, size) as pilot:
        await eventually(lambda: pilot.app.state.data and pilot.app.state.data.history == agent.past)
        for key in "012345":
            await pilot.press(key)
            await shows(pilot, "web-3 differs", "do         repair web-3\n")
            assert [text for text in ("compute", "post2027", str(TERM)) if text in screen(pilot)] == []


async def test_nodes_pane_has_the_state_and_the_reason_of_the_panel() -> None:
    """The filter also finds a node by its exact name."""
    name = "ip-10-0-1-23.eu-west-1.compute.internal"
    hung = replace(THREE.nodes[2], name=name, reason="cron is hung", cron_fault="silent")
    view = replace(THREE, nodes=(*THREE.nodes[:2], hung))
    async with top(agent_with_jobs(view, 1), (140, 40)) as pilot:
        for keys, caption in ((["0"], "3 nodes"), (["2", "/", *"compute", "enter"], "1 of 3 nodes")):
            await pilot.press(*keys)
            await shows(pilot, caption, "ip-10-0-1-23  cron fault", "cron is hung")


# Election, Nodes and Redis servers.


@pytest.mark.parametrize(
    ("view", "line", "frame_colour"),
    [
        (THREE, "web-1 has led for 2m10s lease ▇▇▇▇▇▇▇▇▇▁ votes ● ● ● 3 of 3, 2 needed", "dim"),
        (SERVER_DOWN, "web-1 has led for 2m10s lease ▇▇▇▇▇▇▇▇▇▁ votes ● ● ○ 2 of 3, 2 needed", "dim"),
        (NO_MAJORITY, "unknown leader: this node sees no majority", "red"),
        (
            replace(THREE, elections=(replace(DEFAULT, leader=""),)),
            "nobody leads this node may take over in 8.1s",
            "red",
        ),
        (
            replace(
                THREE,
                elections=(replace(DEFAULT, votes=[replace(vote(n), standing_ms=9000) for n in "abc"]),),
            ),
            "web-1 not renewed for 9s lease ▇▁▁▁▁▁▁▁▁▁ votes ● ● ● 3 of 3, 2 needed",
            "yellow",
        ),
    ],
    ids=["healthy", "server down", "no majority", "vacant", "late renewal"],
)
def test_election_says_who_leads_and_how_many_servers_vote(view, line, frame_colour) -> None:
    """Its frame is coloured only if the leadership itself is in trouble."""
    lines = election_panel(overview_data(view, HISTORY), 80)
    assert (words_of(lines)[1], lines[0][0].style) == (f"│ {line} │", frame_colour)


def test_leader_is_not_called_late_just_before_a_timely_renewal() -> None:
    """Its status was polled a third of a lease after the last one, and is a second old."""
    state = DashboardStateCache(lambda _report: {})
    view = replace(LEADING, elections=(replace(LEADING.elections[0], remaining_ms=5650),))
    state.update(FakeAgent(view).verdict(), 0)
    assert "web-2 has led for" in text_of(election_panel(state.data_at(SECOND_NS, WALL_MS), 80))


def test_server_with_an_expired_lease_or_another_holder_is_no_vote() -> None:
    """Both respond."""
    votes = vote("a"), replace(vote("b"), standing_ms=10_000), vote("c", holder="web-3")
    view = replace(THREE, elections=(replace(DEFAULT, votes=votes),))
    assert "1 of 3, 2 needed" in text_of(election_panel(overview_data(view, HISTORY), 80))
    assert text_of(cluster_panels(view, Layout(80, 24, 3))).count("votes for web-1") == 1


def test_several_elections_show_the_two_worst_and_count_the_rest() -> None:
    """The vacant ones are last in the input."""
    vacant = (replace(DEFAULT, election=name, leader="") for name in "xyz")
    lines = words_of(election_panel(overview_data(replace(HEALTHY, elections=(UNANIMOUS, *vacant)), ()), 80))
    assert [line[:17] for line in lines[1:3]] == ["│ x: nobody leads", "│ y: nobody leads"]
    assert "2 more, 1 without a leader" in lines[3]


@pytest.mark.parametrize(
    ("past", "drawn"),
    [
        (HISTORY, "07:42 ┃web-2 ━━━━┃web-3 ━━━━━━━━━░░░░┃web-1 ━━ now"),
        ((leadership("web-1", "01:00:00"),), f"06:52 web-1 {'━' * 34} now"),
        (
            (HISTORY[0], replace(HISTORY[2], cause="unseen", gap_ms=None)),
            f"07:42 ┃web-2 {'?' * 24}┃web-1 ━━ now",
        ),
        (
            (HISTORY[0], leadership("web-2", "06:52:10", "07:49:58", "expired", 2000)),
            f"06:52 ┃web-2 {'━' * 31}░━ now",
        ),
        ((), "no leadership is known yet"),
    ],
    ids=["gap", "over an hour", "unseen end", "short gap", "new"],
)
def test_timeline_marks_leaders_gaps_and_unknown_time_by_shape(past, drawn) -> None:
    """A gap of two seconds is still visible in an hour."""
    assert text_of([timeline(overview_data(THREE, past), THREE.elections[0], 50)]) == drawn


def test_timeline_is_unknown_since_the_majority_was_lost() -> None:
    """The history still calls its last leadership current."""
    line = timeline(overview_data(NO_MAJORITY, HISTORY[:1]), NO_MAJORITY.elections[0], 50)
    assert text_of([line]).endswith(f"━{'?' * 13} now")


def test_nodes_and_servers_list_their_problems_first_in_coloured_frames() -> None:
    """The input has them last."""
    silent = replace(THREE.nodes[2], seen_ms_ago=79_000)
    broken = replace(THREE.nodes[1], reason="cron is not running on web-2", cron_fault="silent")
    view = replace(SERVER_DOWN, nodes=(THREE.nodes[0], broken, silent))
    lines = cluster_panels(view, Layout(100, 24, 3))
    assert words_of(lines)[1:4] == [
        "│ web-2 cron fault cron is not running … ││ c silent for 40s │",
        "│ web-3 silent for 1m19s ││ a votes for web-1 0.4 ms │",
        "│ web-1 leads ││ b votes for web-1 0.4 ms │",
    ]
    assert "none to spare" in words_of(lines)[0]
    assert {cell.style for cell in lines[0] if "─" in cell.text} == {"yellow"}


def test_other_nodes_are_unknown_without_a_majority() -> None:
    """They are not called silent or ready."""
    text = text_of(cluster_panels(NO_MAJORITY, Layout(80, 24, 5)))
    assert ("web-1  unknown" in text, "no majority" in text, "ready" in text) == (True, True, False)


@pytest.mark.parametrize(("width", "has_load"), [(119, False), (120, True)])
def test_nodes_show_load_and_memory_from_120_columns(width, has_load) -> None:
    """Healthy panels have dim frames."""
    lines = cluster_panels(THREE, Layout(width, 24, 3))
    assert ("load 0.40  memory 62%" in text_of(lines)) is has_load
    assert {cell.style for cell in lines[0] if "─" in cell.text} == {"dim"}


# Jobs and key hints.


@pytest.mark.parametrize(
    ("size", "key"), [((140, 40), "0"), ((120, 30), "0"), ((80, 40), "0"), ((80, 30), "5")]
)
async def test_large_screen_shows_the_command_and_the_runs_of_the_selected_job(size, key) -> None:
    """An `is-leader` job that only asks has no runs, and this user cannot read its line."""
    agent = FakeAgent(THREE)
    agent.job_report, agent.commands = JOBS, {LINE: "leader once send-mails -- /srv/mail --all >/dev/null"}
    async with top(agent, size) as pilot:
        await pilot.press(key)
        await shows(pilot, "╭─ send-mails ", agent.commands[LINE], "07:51:09  web-1  900ms  exit 75")
        await pilot.press("end")
        await shows(pilot, "╭─ python3 ", "/etc/cron.d/jobs:2  user root", "only asks who leads")
        assert "/srv/mail" not in screen(pilot)
        await pilot.resize_terminal(size[0], 29)
        await eventually(lambda: "╭─ python3 " not in screen(pilot))


async def test_140x40_shows_15_jobs_above_the_events_and_the_selected_job() -> None:
    """The lower panels also take the rows that Jobs does not need."""
    async with top(agent_with_jobs(THREE, 15), (140, 40)) as pilot:
        await shows(pilot, *PANEL_TITLES, "task-0014")
        lines = screen(pilot).splitlines()
        assert ("task-0014" in lines[26], "4 Events" in lines[28], "task-0000" in lines[28]) == (True,) * 3


def test_changed_command_of_a_named_job_is_read_again() -> None:
    """Neither its name nor its line number changes. The crontab is not read at each poll."""
    commands, agent = {LINE: "old"}, FakeAgent()
    agent.job_report = replace(JOBS, jobs=(SCHEDULED,))
    document = agent.verdict(["jobs"])
    state, job = DashboardStateCache(lambda _report: commands), JobStatusPresenter(SCHEDULED, None, WALL_MS)
    state.update(document, 0)
    commands[LINE] = "new"
    state.update(document, 29 * SECOND_NS)
    assert state.command_of(job) == "old"
    state.update(document, 30 * SECOND_NS)
    assert state.command_of(job) == "new"


@pytest.mark.parametrize(
    ("view", "job", "hints"),
    [
        (LEADING, SCHEDULED, "enter open  R run  x disable  d step down  p pause node"),
        (LEADING, PLAIN_JOB, "enter open  d step down  p pause node"),
        (THREE, SCHEDULED, "enter open  x disable  p pause node"),
        (replace(THREE, pause=PAUSED.pause), PLAIN_JOB, "enter open  u resume node"),
    ],
    ids=["leader", "is-leader job", "follower", "paused"],
)
async def test_key_hints_omit_the_keys_that_cannot_work(view, job, hints) -> None:
    """The job's own screen follows the same rules."""
    agent = FakeAgent(view)
    agent.job_report = replace(JOBS, jobs=(job,))
    async with top(agent, (100, 24)) as pilot:
        await shows(pilot, f"? help  q quit  {hints}  / filter  1-5 enlarge")
        await pilot.press("enter")
        await shows(pilot, "escape back")
        assert [key in screen(pilot) for key in ("R run", "x dis")] == [
            key in hints for key in ("R run", "x dis")
        ]


async def test_omitted_keys_still_say_why_they_cannot_work() -> None:
    """The job has an `is-leader` line, and this node follows."""
    agent = FakeAgent(THREE)
    agent.job_report, agent.denial = replace(JOBS, jobs=(PLAIN_JOB,)), "it cannot start here"
    async with top(agent) as pilot:
        await shows(pilot, "python3")
        for key, reason in (("x", "only asks who leads"), ("d", "web-1 does"), ("R", agent.denial)):
            await pilot.press(key)
            await shows(pilot, reason)


async def test_failed_jobs_problem_is_red_like_its_row() -> None:
    """Its severity is only a warning."""
    agent = FakeAgent(THREE)
    agent.job_report = JOBS
    agent.problems = (Problem("failed", "send-mails failed", election="default", job="send-mails"),)
    async with top(agent) as pilot:
        await shows(pilot, "WARNING", "job send-mails failed")
        (problem,) = pilot.app.query_one("#header")._lines[1][1:]
        assert problem.style == "bold red"


async def test_durations_end_in_the_column_of_their_title() -> None:
    """They have different lengths."""
    agent = FakeAgent(THREE)
    soon = replace(SCHEDULED, job="soon", next_run_ms=WALL_MS + 8_400)
    agent.job_report = replace(JOBS, jobs=(soon, replace(soon, job="later", next_run_ms=WALL_MS + 192_000)))
    async with top(agent) as pilot:
        await shows(pilot, "soon", "later")
        lines = screen(pilot).splitlines()
        ends = {line.index(it) + len(it) for line in lines for it in (" NEXT", " 8s", " 3m12s") if it in line}
        assert len(ends) == 1
