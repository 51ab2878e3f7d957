"""The screens and keys of `leader top`, on an in-memory terminal."""

import os
import subprocess
import sys
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path

import pytest

from leader.base.snapshot import LeadershipHistoryView
from leader.model.job_status import LateRunForecast
from leader.tui.top.app import OFFLINE_MESSAGE
from tests.support.polling import eventually
from tests.unit.tui.examples import CLUSTER, DEFAULT, HEALTHY, NO_MAJORITY, PAST, node
from tests.unit.tui.fakes import LARGE, LEADING, FakeAgent, screen, shows, top
from tests.unit.tui.job_examples import FAILED, JOBS

SNAPSHOTS = Path(__file__).with_name("screens")
GAINED = {"event": "gained", "election": "default", "node": "web-2", "at": "2026-01-02T03:04:05Z", "term": 7}
DONE = replace(FAILED, state="done", code=0)


@pytest.mark.parametrize("size", [(60, 15), (80, 24), (160, 50)], ids=lambda size: f"{size[0]}x{size[1]}")
async def test_top_screens_match_snapshot(size: tuple[int, int]) -> None:
    """LEADER_TEST_REWRITE=1 records it again."""
    agent = FakeAgent(replace(LEADING, jobs=HEALTHY.jobs))
    agent.past = LeadershipHistoryView(PAST, ())
    agent.job_report = JOBS
    app, screens = top(agent), []
    file = SNAPSHOTS / f"top-{size[0]}x{size[1]}.txt"
    rewrites = bool(os.environ.get("LEADER_TEST_REWRITE"))

    async def capture() -> None:
        await pilot.pause()
        if not rewrites:
            # Data and layout arrive over several frames. A blank line separates the recorded screens.
            start = len(screens) * (size[1] + 1)
            expected = "".join(file.read_text().splitlines(keepends=True)[start : start + size[1]])
            with suppress(AssertionError):  # the comparison below shows the difference
                await eventually(lambda: screen(app) == expected)
            assert screen(app) == expected
        screens.append(screen(app))

    async with app.run_test(size=size) as pilot:
        await eventually(lambda: app.state.history == agent.past)
        agent.publish(GAINED)
        await eventually(lambda: app.state.events[0] == GAINED)
        for key in "012345":
            await pilot.press(key)
            await capture()
        await pilot.press("1", "enter")
        await shows(pilot, app, "this node, web-2, has led it")
        await capture()
    text = "\n".join(screens)
    if rewrites:
        file.write_text(text)
    assert text == file.read_text()


async def test_top_refreshes_immediately_on_event(monkeypatch: pytest.MonkeyPatch) -> None:
    """An event triggers a status request before the next poll is due."""
    monkeypatch.setattr("leader.tui.top.following.REFRESH_S", 3600)
    agent = FakeAgent()
    app = top(agent)
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "web-1")
        agent.view = LEADING
        agent.publish(GAINED)
        await shows(pilot, app, "8.2s")
        await pilot.press("4")
        await shows(pilot, app, "03:04:05", "gained")


async def test_empty_events_pane_points_to_history_command() -> None:
    """No event has arrived since top started."""
    app = top(FakeAgent())
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "web-1")
        await pilot.press("4")
        await shows(pilot, app, "none yet", "leader history")


async def test_top_election_details_follow_leadership_changes() -> None:
    """They show the current state, not the state when they were opened."""
    agent = FakeAgent()
    app = top(agent)
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "web-1")
        await pilot.press("1", "enter")
        await shows(pilot, app, "this node, web-2, does not lead it")
        agent.view = LEADING
        agent.publish(GAINED)
        await shows(pilot, app, "this node, web-2, has led it")


async def test_filter_hides_non_matching_rows_and_escape_clears_it() -> None:
    """A filter applies while it is typed, and each pane has its own."""
    app = top(FakeAgent())
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "default", "reports")
        await pilot.press("slash", *"rep", "enter")
        await shows(pilot, app, "/rep")
        await eventually(lambda: "default " not in screen(app))
        await pilot.press("escape")
        await shows(pilot, app, "default ", "reports ")


async def test_sort_and_reverse_keys_reorder_rows() -> None:
    """The column title shows the direction."""
    app = top(FakeAgent())
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "default")
        await pilot.press("2", "s")
        await shows(pilot, app, "NODE^")
        assert screen(app).index("web-1 ") < screen(app).index("web-3 ")
        await pilot.press("r")
        await shows(pilot, app, "NODEv")
        assert screen(app).index("web-3 ") < screen(app).index("web-1 ")


async def test_step_down_describes_effect_and_needs_confirmation() -> None:
    """Declining does nothing."""
    agent = FakeAgent(LEADING)
    app = top(agent)
    async with app.run_test(size=(60, 15)) as pilot:
        await shows(pilot, app, "8.2s")
        await pilot.press("1", "d")
        await shows(pilot, app, "hands default over", "y: confirm")
        await pilot.press("n")
        await shows(pilot, app, "nothing was done")
        assert agent.calls == []
        await pilot.press("d")
        await shows(pilot, app, "y: confirm")
        await pilot.press("y")
        await shows(pilot, app, "web-3 may lead default now")
        assert agent.calls == ["step-down default"]


async def test_draw_after_exit_does_not_raise() -> None:
    """The timer and the agent's events briefly outlive the screen."""
    app = top(FakeAgent(LEADING))
    async with app.run_test(size=(60, 15)) as pilot:
        await shows(pilot, app, "8.2s")
    app.draw()


async def test_step_down_on_follower_names_leader_to_run_it_on() -> None:
    """No request is sent."""
    agent = FakeAgent()
    app = top(agent)
    async with app.run_test(size=(100, 24)) as pilot:
        await shows(pilot, app, "default")
        await pilot.press("1", "d")
        await shows(pilot, app, "web-1 leads it: run `leader step-down default` there")
        assert agent.calls == []


async def test_top_shows_leader_as_unknown_without_majority() -> None:
    """It appears above all panes and in the election's row."""
    app = top(FakeAgent(NO_MAJORITY))
    async with app.run_test(size=(160, 24)) as pilot:
        await shows(pilot, app, "default  unknown")
        await pilot.press("1")
        await shows(pilot, app, "CRITICAL  no majority", "LEADER")
        assert "default   unknown" in screen(app)
        assert "nobody" not in screen(app)


async def test_denied_job_output_is_requested_once_and_runs_are_still_shown() -> None:
    """The agent logs each denial. A job that disappears leaves the dialog usable."""
    agent = FakeAgent(HEALTHY)
    agent.job_report, agent.refusal = JOBS, "permission denied"
    app = top(agent)
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "archive")
        await pilot.press("5", "enter")
        await shows(pilot, app, "STARTED", "permission denied")
        job = JOBS.jobs[-1]
        agent.job_report = replace(JOBS, jobs=(replace(job, runs=(replace(job.runs[0], node="web-7"),)),))
        await shows(pilot, app, "web-7")
        agent.job_report = replace(JOBS, jobs=())
        await shows(pilot, app, "no longer exists")
        await pilot.press("x")
        await shows(pilot, app, "choose a job")
    assert agent.calls == ["logs send-mails default"]


async def test_job_list_and_details_show_that_the_leader_lacks_a_line() -> None:
    """Only web-2 has the line."""
    agent = FakeAgent(HEALTHY)
    agent.job_report, agent.leaders = replace(JOBS, jobs=JOBS.jobs[:1]), {"default": "web-1"}
    app = top(agent)
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "archive", "not on leader")
        await pilot.press("5", "enter")
        await shows(pilot, app, "the leader, web-1, lacks this line")


async def test_run_key_runs_selected_job_after_confirmation(monkeypatch: pytest.MonkeyPatch) -> None:
    """The job's details show the attempts of its runs, and then the exit code."""
    agent = FakeAgent(HEALTHY)
    agent.job_report, agent.attempts = replace(JOBS, jobs=(replace(JOBS.jobs[-1], runs=(DONE,)),)), {"run": 4}
    app = top(agent)
    monkeypatch.setattr(app, "suspend", nullcontext)  # an in-memory terminal cannot be suspended
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "send-mails")
        await pilot.press("5", "enter")
        await shows(pilot, app, "ATTEMPTS")
        await pilot.press("R")
        await shows(pilot, app, "Run send-mails now")
        assert agent.calls == []
        await pilot.press("y")
        await shows(pilot, app, "ended with exit code 3")
    assert agent.calls == ["run send-mails default"]


async def test_job_dialog_shows_the_forecast_of_its_own_election() -> None:
    """A job of the same name in another election has another one."""
    agent = FakeAgent(HEALTHY)
    agent.job_report = replace(JOBS, jobs=JOBS.jobs[-1:])
    agent.forecasts = (
        LateRunForecast("send-mails", "other", 0, "starts"),
        LateRunForecast("send-mails", "default", 0, "waits", "no node leads"),
    )
    app = top(agent)
    async with app.run_test(size=(120, 24)) as pilot:
        await shows(pilot, app, "send-mails")
        await pilot.press("5", "enter")
        await shows(pilot, app, "it is waiting to start late, because no node leads")


async def test_events_pane_lists_job_failures_of_the_overview() -> None:
    """They come from the job history, because the event stream has only this node's events."""
    app = top(FakeAgent(HEALTHY))
    async with app.run_test(size=(120, 30)) as pilot:
        await shows(pilot, app, "job send-mails failed on web-1, exit 75")
        await pilot.press("4")
        await shows(pilot, app, "CAUSE", "job-failing", "job send-mails failed on web-1, exit 75")


async def test_top_marks_observer_nodes() -> None:
    """Both the overview and the nodes pane do."""
    app = top(FakeAgent(replace(HEALTHY, nodes=(*HEALTHY.nodes, node("witness", "observer")))))
    async with app.run_test(size=(80, 30)) as pilot:
        for key, title in (("0", "NODES"), ("2", "REMARK")):
            await pilot.press(key)
            await shows(pilot, app, title, "witness")
            assert next(line for line in screen(app).splitlines() if "witness" in line).endswith("observer")


async def test_top_shows_refusal_message_from_agent() -> None:
    """Only the agent knows the reason, such as a missing permission or candidate."""
    agent = FakeAgent(LEADING)
    agent.refusal = "user 1000 may not change anything here"
    app = top(agent)
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "8.2s")
        await pilot.press("1")
        for key in "dpu":
            await pilot.press(key)
            await shows(pilot, app, "y: confirm")
            await pilot.press("y")
            await shows(pilot, app, agent.refusal)
            await pilot.press("1")
    assert agent.calls == ["step-down default", "pause", "resume"]


async def test_top_dims_last_state_while_agent_is_offline_and_recovers() -> None:
    """Top keeps running."""
    agent = FakeAgent()
    app = top(agent)
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "default")
        agent.go_offline()
        await shows(pilot, app, OFFLINE_MESSAGE, "default ")
        assert app.query_one("#overview").dimmed
        await eventually(lambda: "nobody leads" not in screen(app))
        await pilot.press("1")
        await shows(pilot, app, OFFLINE_MESSAGE, "default ")
        assert app.query_one("#pane").dimmed
        agent.view, agent.is_offline = replace(CLUSTER, elections=(replace(DEFAULT, leader="web-9"),)), False
        await shows(pilot, app, "web-9")
        await eventually(lambda: OFFLINE_MESSAGE not in screen(app))


async def test_top_shows_stalled_agent_as_offline() -> None:
    """The event stream stays open."""
    agent = FakeAgent()
    app = top(agent)
    async with app.run_test(size=(80, 24)) as pilot:
        await shows(pilot, app, "default")
        agent.is_offline = True
        await shows(pilot, app, OFFLINE_MESSAGE)
        agent.is_offline = False
        await eventually(lambda: OFFLINE_MESSAGE not in screen(app))


async def test_fifty_elections_and_two_hundred_nodes_scroll_in_60x15() -> None:
    """The cursor stays visible, and stays on its row when the terminal is resized."""
    app = top(FakeAgent(LARGE))
    async with app.run_test(size=(60, 15)) as pilot:
        await shows(pilot, app, "election-00")
        await pilot.press("1", "end")
        await shows(pilot, app, "election-49")
        await pilot.press("tab", "end")
        await shows(pilot, app, "web-199")
        await pilot.resize_terminal(160, 50)
        await shows(pilot, app, "web-199", "web-180", "UTC")


async def test_top_handles_resize_and_keys_before_first_response() -> None:
    """The agent may be down when top starts."""
    agent = FakeAgent()
    agent.is_offline = True
    app = top(agent)
    async with app.run_test(size=(60, 15)) as pilot:
        await shows(pilot, app, OFFLINE_MESSAGE)
        await pilot.resize_terminal(80, 24)
        await pilot.press("down", "enter", "d", "p", "tab")
        await shows(pilot, app, OFFLINE_MESSAGE)
        agent.is_offline = False
        await shows(pilot, app, "web-1")


async def test_help_names_the_keys_and_q_quits() -> None:
    """In the help screen, q closes it; elsewhere, q quits top."""
    app = top(FakeAgent())
    async with app.run_test(size=(60, 15)) as pilot:
        await shows(pilot, app, "default")
        await pilot.press("question_mark")
        await shows(pilot, app, "step down from the election")
        await pilot.press("q")
        await shows(pilot, app, "default")
        await pilot.press("q")
        await eventually(lambda: not app.is_running)


def test_loading_all_commands_does_not_import_textual() -> None:
    """Only running `leader top` needs it."""
    load = "leader.cli.app.build(leader.cli.main.COMMANDS)"
    program = f"import sys, leader.cli.main, leader.cli.app; {load}; print('textual' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout == "False\n"
