"""The screens and keys of `leader top`, on an in-memory terminal."""

import asyncio
import os
import re
import subprocess
import sys
from collections import Counter
from contextlib import nullcontext, suppress
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest

from leader.base.durations import MINUTE_NS, SECOND_NS
from leader.base.snapshot import LeadershipHistoryView
from leader.display.top.app import OFFLINE_MESSAGE, TopApp
from leader.display.top.following import DashboardAgentPoller
from leader.display.top.model import DashboardStateCache
from leader.display.top.widgets import LiveTable
from leader.errors import AgentUnreachable, RouteUnavailableError
from leader.model.job_status import LateRunForecast
from tests.support.polling import eventually
from tests.unit.display.examples import CLUSTER, DEFAULT, HEALTHY, NO_MAJORITY, PAST, PAUSED, node
from tests.unit.display.fakes import LARGE, LEADING, FakeAgent, screen, shows, top
from tests.unit.display.job_examples import FAILED, JOBS, WALL_MS

SNAPSHOTS = Path(__file__).with_name("screens")
GAINED = {"event": "gained", "election": "default", "node": "web-2", "at": "2026-01-02T03:04:05Z", "term": 7}
DONE = replace(FAILED, state="done", code=0)


@pytest.mark.parametrize("size", [(60, 15), (80, 24), (160, 50)], ids=lambda size: f"{size[0]}x{size[1]}")
async def test_top_screens_match_snapshot(size: tuple[int, int]) -> None:
    """LEADER_TEST_REWRITE=1 records it again."""
    agent = FakeAgent(replace(LEADING, jobs=HEALTHY.jobs))
    agent.past = LeadershipHistoryView(PAST, ())
    agent.job_report = JOBS
    screens = []
    file = SNAPSHOTS / f"top-{size[0]}x{size[1]}.txt"
    rewrites = bool(os.environ.get("LEADER_TEST_REWRITE"))

    def current_screen() -> str:
        # A column keeps the width of a row that an earlier frame showed, and a busy machine skips frames.
        for table in pilot.app.query(LiveTable):
            table._widths = [column.usual_width for column in table._columns]
            table.on_resize()
        return screen(pilot)

    async def capture() -> None:
        await pilot.pause()
        if not rewrites:
            # Data and layout arrive over several frames. A blank line separates the recorded screens.
            start = len(screens) * (size[1] + 1)
            expected = "".join(file.read_text().splitlines(keepends=True)[start : start + size[1]])
            with suppress(AssertionError):  # the comparison below shows the difference
                await eventually(lambda: current_screen() == expected)
            assert current_screen() == expected
        screens.append(current_screen())

    async with top(agent, size) as pilot:
        await eventually(lambda: pilot.app.state.data and pilot.app.state.data.history == agent.past)
        for key in "012345":
            await pilot.press(key)
            await capture()
        await pilot.press("1", "enter")
        await shows(pilot, "this node, web-2, has led it")
        await capture()
    text = "\n".join(screens)
    if rewrites:
        file.write_text(text)
    assert text == file.read_text()


async def test_top_refreshes_immediately_on_event(monkeypatch: pytest.MonkeyPatch) -> None:
    """An event triggers a status request before the next poll is due."""
    monkeypatch.setattr("leader.display.top.following.REFRESH_S", 3600)
    agent = FakeAgent()
    async with top(agent) as pilot:
        await shows(pilot, "web-1")
        agent.view = LEADING
        agent.publish(GAINED)
        await shows(pilot, "8.2s")


async def test_one_stalled_redraw_does_not_delay_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    """The machine stands still for a minute in the middle of it. No event announces the new leader."""
    agent, clock_ns = FakeAgent(), [0]
    async with TopApp(agent, lambda: clock_ns[0], lambda: WALL_MS).run_test() as pilot:
        await shows(pilot, "web-1")
        with monkeypatch.context() as patch:
            patch.setattr(pilot.app, "_draw", lambda: clock_ns.insert(0, MINUTE_NS))
            pilot.app.draw()
        agent.view = replace(CLUSTER, elections=(replace(DEFAULT, leader="web-9"),))
        await shows(pilot, "web-9")


async def test_empty_events_pane_says_since_when_it_has_watched() -> None:
    """No event has arrived since top started."""
    async with top(FakeAgent(replace(HEALTHY, jobs=()))) as pilot:
        await shows(pilot, "web-1")
        await pilot.press("4")
        await shows(pilot, "none yet", "watching since 07:52:10")


async def test_top_election_details_follow_leadership_changes() -> None:
    """They show the current state, not the state when they were opened."""
    agent = FakeAgent()
    async with top(agent) as pilot:
        await shows(pilot, "web-1")
        await pilot.press("1", "enter")
        await shows(pilot, "this node, web-2, does not lead it")
        agent.view = LEADING
        agent.publish(GAINED)
        await shows(pilot, "this node, web-2, has led it")


async def test_filter_hides_non_matching_rows_and_escape_clears_it() -> None:
    """A filter applies while it is typed, and each pane has its own."""
    async with top(FakeAgent()) as pilot:
        await shows(pilot, "default", "reports")
        await pilot.press("slash", *"rep", "enter")
        await shows(pilot, "/rep")
        await eventually(lambda: "│ default " not in screen(pilot))
        await pilot.press("escape")
        await shows(pilot, "default ", "reports ")


async def test_sort_and_reverse_keys_reorder_rows() -> None:
    """The column title shows the direction."""
    async with top(FakeAgent()) as pilot:
        await shows(pilot, "default")
        await pilot.press("2", "s")
        await shows(pilot, "NODE^")
        assert screen(pilot).index("│ web-1 ") < screen(pilot).index("│ web-3 ")
        await pilot.press("r")
        await shows(pilot, "NODEv")
        assert screen(pilot).index("│ web-3 ") < screen(pilot).index("│ web-1 ")


async def test_step_down_describes_effect_and_needs_confirmation() -> None:
    """Declining does nothing."""
    agent = FakeAgent(LEADING)
    async with top(agent, (60, 15)) as pilot:
        await shows(pilot, "ELECTION")
        await pilot.press("1", "d")
        await shows(pilot, "hands default over", "y: confirm")
        await pilot.press("n")
        await shows(pilot, "nothing was done")
        assert agent.calls == []
        await pilot.press("d")
        await shows(pilot, "y: confirm")
        await pilot.press("y")
        await shows(pilot, "web-3 may lead default now")
        assert agent.calls == ["step-down default"]


async def test_draw_after_exit_does_not_raise() -> None:
    """The timer and the agent's events briefly outlive the screen."""
    async with top(FakeAgent(LEADING), (60, 15)) as pilot:
        await shows(pilot, "ELECTION")
    pilot.app.draw()


async def test_step_down_on_follower_names_leader_to_run_it_on() -> None:
    """No request is sent."""
    agent = FakeAgent()
    async with top(agent, (100, 24)) as pilot:
        await shows(pilot, "default")
        await pilot.press("1", "d")
        await shows(pilot, "web-1 does: run `leader step-down default` there")
        assert agent.calls == []


async def test_top_shows_leader_as_unknown_without_majority() -> None:
    """It appears above all panes and in the election's row."""
    async with top(FakeAgent(NO_MAJORITY), (160, 24)) as pilot:
        await shows(pilot, "unknown leader")
        await pilot.press("1")
        await shows(pilot, "CRITICAL", "leader     unknown", "LEADER")
        assert "default   unknown" in screen(pilot)
        assert "nobody" not in screen(pilot)


async def test_denied_job_output_is_requested_once_and_runs_are_still_shown() -> None:
    """The agent logs each denial. A job that disappears leaves the dialog usable."""
    agent = FakeAgent(HEALTHY)
    agent.job_report, agent.refusal = JOBS, "permission denied"
    async with top(agent) as pilot:
        await shows(pilot, "archive")
        await pilot.press("5", "enter")
        await shows(pilot, "STARTED", "permission denied")
        job = JOBS.jobs[-1]
        agent.job_report = replace(JOBS, jobs=(replace(job, runs=(replace(job.runs[0], node="web-7"),)),))
        await shows(pilot, "web-7")
        agent.job_report = replace(JOBS, jobs=())
        await shows(pilot, "no longer exists")
        await pilot.press("x")
        await shows(pilot, "choose a job")
    assert agent.calls == ["logs send-mails default"]


async def test_job_list_and_details_show_that_the_leader_lacks_a_line() -> None:
    """Only web-2 has the line."""
    agent = FakeAgent(HEALTHY)
    agent.job_report, agent.leaders = replace(JOBS, jobs=JOBS.jobs[:1]), {"default": "web-1"}
    async with top(agent) as pilot:
        await shows(pilot, "archive", "not on leader")
        await pilot.press("5", "enter")
        await shows(pilot, "the leader, web-1, lacks this line")


async def test_run_key_runs_selected_job_after_confirmation(monkeypatch: pytest.MonkeyPatch) -> None:
    """The job's details show the attempts of its runs, and then the exit code."""
    agent = FakeAgent(HEALTHY)
    agent.job_report, agent.attempts = replace(JOBS, jobs=(replace(JOBS.jobs[-1], runs=(DONE,)),)), {"run": 4}
    async with top(agent) as pilot:
        monkeypatch.setattr(pilot.app, "suspend", nullcontext)  # an in-memory terminal cannot be suspended
        await shows(pilot, "send-mails")
        await pilot.press("5", "enter")
        await shows(pilot, "ATTEMPTS")
        await pilot.press("R")
        await shows(pilot, "Run send-mails now")
        assert agent.calls == []
        await pilot.press("y")
        await shows(pilot, "ended with exit code 3")
    assert agent.calls == ["run send-mails default"]


async def test_job_dialog_shows_the_forecast_of_its_own_election() -> None:
    """A job of the same name in another election has another one."""
    agent = FakeAgent(HEALTHY)
    agent.job_report = replace(JOBS, jobs=JOBS.jobs[-1:])
    agent.forecasts = (
        LateRunForecast("send-mails", "other", 0, "starts"),
        LateRunForecast("send-mails", "default", 0, "waits", "no node leads"),
    )
    async with top(agent, (120, 24)) as pilot:
        await shows(pilot, "send-mails")
        await pilot.press("5", "enter")
        await shows(pilot, "it is waiting to start late, because no node leads")


async def test_events_pane_lists_job_failures() -> None:
    """They come from the job history, because the event stream has only this node's events."""
    async with top(FakeAgent(HEALTHY), (120, 30)) as pilot:
        await shows(pilot, "send-mails")
        await pilot.press("4")
        await shows(pilot, "job-failing", "job send-mails failed on web-1, exit 75")


async def test_top_marks_observer_nodes() -> None:
    """Both the overview and the nodes pane do."""
    async with top(
        FakeAgent(replace(HEALTHY, nodes=(*HEALTHY.nodes, node("witness", "observer")))), (80, 30)
    ) as pilot:
        for key, title in (("0", "nodes"), ("2", "REMARK")):
            await pilot.press(key)
            await shows(pilot, title, "witness")
            assert "observer" in next(line for line in screen(pilot).splitlines() if "witness" in line)


async def test_top_shows_refusal_message_from_agent() -> None:
    """Only the agent knows the reason, such as a full disk."""
    agent = FakeAgent(replace(LEADING, pause=PAUSED.pause))
    agent.refusal = "the change cannot be saved"
    async with top(agent) as pilot:
        await shows(pilot, "8.2s")
        await pilot.press("1")
        for key in "dpu":
            await pilot.press(key)
            await shows(pilot, "y: confirm")
            await pilot.press("y")
            await shows(pilot, agent.refusal)
            await pilot.press("1")
    assert agent.calls == ["step-down default", "pause", "resume"]


async def test_top_dims_last_state_while_agent_is_offline_and_recovers() -> None:
    """Top keeps running."""
    agent = FakeAgent()
    async with top(agent) as pilot:
        await shows(pilot, "default")
        agent.go_offline()
        await shows(pilot, OFFLINE_MESSAGE, "default ")
        assert pilot.app.query_one("#header").dimmed
        await eventually(lambda: "critical " not in screen(pilot))
        await pilot.press("1")
        await shows(pilot, OFFLINE_MESSAGE, "default ")
        assert pilot.app.query_one("#pane").dimmed
        agent.view, agent.is_offline = replace(CLUSTER, elections=(replace(DEFAULT, leader="web-9"),)), False
        await shows(pilot, "web-9")
        await eventually(lambda: OFFLINE_MESSAGE not in screen(pilot))


async def test_top_shows_stalled_agent_as_offline() -> None:
    """The event stream stays open."""
    agent = FakeAgent()
    async with top(agent) as pilot:
        await shows(pilot, "default")
        agent.is_offline = True
        await shows(pilot, OFFLINE_MESSAGE)
        agent.is_offline = False
        await eventually(lambda: OFFLINE_MESSAGE not in screen(pilot))


@pytest.mark.parametrize(
    ("error", "message"),
    [(AgentUnreachable("timeout"), OFFLINE_MESSAGE), (RouteUnavailableError("a bug"), "a bug")],
    ids=["timeout", "error response"],
)
async def test_top_does_not_say_ok_while_only_the_request_for_the_verdict_fails(error, message) -> None:
    """That holds for the first screen, and after an earlier verdict."""
    agent = FakeAgent(replace(HEALTHY, jobs=()))
    agent.errors["verdict"] = error
    async with top(agent) as pilot:
        await shows(pilot, message)
        assert "no problems" not in screen(pilot)
        agent.errors.clear()
        agent.publish(GAINED)
        await shows(pilot, "no problems")
        agent.errors["verdict"] = error
        agent.publish(GAINED)
        await shows(pilot, message)
        assert "no problems" not in screen(pilot)


async def test_top_says_that_the_job_list_is_not_up_to_date_while_its_request_times_out() -> None:
    """Otherwise the screen would look like that of a cluster without jobs."""
    agent = FakeAgent(HEALTHY)
    agent.job_report, agent.errors["jobs"] = JOBS, AgentUnreachable("timeout")
    async with top(agent) as pilot:
        await shows(pilot, "web-1", "the job list is not up to date: timeout")
        agent.errors.clear()
        agent.publish(GAINED)
        await shows(pilot, "archive")
        assert "not up to date" not in screen(pilot)


async def test_top_keeps_the_last_job_list_while_its_feature_is_down() -> None:
    """The status line says why the list is old."""
    agent = FakeAgent(HEALTHY)
    agent.job_report = JOBS
    async with top(agent, (120, 24)) as pilot:
        await shows(pilot, "archive")
        agent.jobs_error = "it is down"
        agent.publish(GAINED)
        await shows(pilot, "archive", "not up to date: the agent at /socket gave no answer: it is down")


@pytest.mark.parametrize(
    ("job_response_s", "expected"),
    [(0, {"jobs": 10, "history": 2}), (0.25, {"jobs": 2, "history": 2, "services": 6})],
    ids=["quick jobs", "slow jobs"],
)
async def test_verdict_is_requested_alone_only_if_no_other_request_brings_it(
    monkeypatch: pytest.MonkeyPatch, job_response_s: float, expected: dict[str, int]
) -> None:
    """The requests of ten seconds are counted by their first section. Slow jobs are due every 5 s."""
    clock_ns, seconds, is_over = [0], count(-1), asyncio.Event()

    class TimedAgent(FakeAgent):
        async def request(self, target, *arguments):
            clock_ns[0] += int(job_response_s * SECOND_NS) * ("?jobs" in target)
            return await super().request(target, *arguments)

    async def pass_one_second(*_) -> None:
        second = next(seconds)
        if second == 10:  # the intervals have adapted
            agent.targets.clear()
        elif second == 20:
            is_over.set()
            await asyncio.Event().wait()

    monkeypatch.setattr("leader.display.top.following.wait_for_event", pass_one_second)
    agent = TimedAgent()
    poller = DashboardAgentPoller(agent, DashboardStateCache(agent.read_commands), lambda: clock_ns[0], str)
    task = asyncio.create_task(poller.run())
    await is_over.wait()
    task.cancel()
    assert Counter(re.split("[?&]", target)[1] for target in agent.targets) == expected


async def test_fifty_elections_and_two_hundred_nodes_scroll_in_60x15() -> None:
    """The cursor stays visible, and stays on its row when the terminal is resized."""
    async with top(FakeAgent(LARGE), (60, 15)) as pilot:
        await shows(pilot, "election-00")
        await pilot.press("1", "end")
        await shows(pilot, "election-49")
        await pilot.press("tab", "end")
        await shows(pilot, "web-199")
        await pilot.resize_terminal(160, 50)
        await shows(pilot, "web-199", "web-180", "200 nodes")


async def test_top_handles_resize_and_keys_before_first_response() -> None:
    """The agent may be down when top starts."""
    agent = FakeAgent()
    agent.is_offline = True
    async with top(agent, (60, 15)) as pilot:
        await shows(pilot, OFFLINE_MESSAGE)
        await pilot.resize_terminal(80, 24)
        await pilot.press("down", "enter", "d", "p", "tab")
        await shows(pilot, OFFLINE_MESSAGE)
        agent.is_offline = False
        await shows(pilot, "web-1")


async def test_help_names_the_keys_and_q_quits() -> None:
    """In the help screen, q closes it; elsewhere, q quits top."""
    async with top(FakeAgent(), (60, 15)) as pilot:
        await shows(pilot, "default")
        await pilot.press("question_mark")
        await shows(pilot, "step down from the election")
        await pilot.press("q")
        await shows(pilot, "default")
        await pilot.press("q")
        await eventually(lambda: not pilot.app.is_running)


def test_loading_all_commands_does_not_import_textual() -> None:
    """Only running `leader top` needs it."""
    load = "leader.cli.app.build(leader.cli.main.COMMANDS)"
    program = f"import sys, leader.cli.main, leader.cli.app; {load}; print('textual' in sys.modules)"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert done.stdout == "False\n"
