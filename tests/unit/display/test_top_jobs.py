"""The way from the job table of `leader top` to a run's output, and the actions that cannot work."""

import re
from dataclasses import asdict, replace

import pytest
from textual.events import Key

from leader.display.top import panes
from leader.display.top.app import TopApp
from leader.model.job_status import JobOutputView
from leader.model.run_log import RunListing
from tests.support.polling import eventually
from tests.unit.display.examples import HEALTHY, NO_MAJORITY
from tests.unit.display.fakes import screen, shows, top
from tests.unit.display.job_examples import FAILED, JOBS, LINE, SCHEDULED, UNNAMED, UNNAMED_COMMANDS, WALL_MS
from tests.unit.display.top_jobs import LEADING, LOGGED, OLD, agent_with
from tests.unit.problems.safeguard_examples import healthy_state, report_of

pytestmark = pytest.mark.stage("virtual")  # needs several seconds of CPU

MANY = replace(JOBS, jobs=tuple(replace(SCHEDULED, job=f"job-{number:04}") for number in range(2000)))


async def test_first_screen_formats_only_the_visible_jobs(monkeypatch) -> None:
    """The header is at its largest for a healthy cluster."""
    agent = agent_with(MANY, replace(HEALTHY, jobs=()))
    agent.safeguard_report = report_of(healthy_state("abc"))
    formatted, job_row = set(), panes._job_row
    monkeypatch.setattr(panes, "_job_row", lambda job: formatted.add(job.status.job) or job_row(job))
    async with top(agent) as pilot:
        await shows(pilot, " OK ", "press g", "job-0000", "job-0005")
        await pilot.press("end", "up", "enter")
        await shows(pilot, "job job-1998")
    assert len(formatted) < 60


async def test_redraw_without_new_data_draws_neither_the_cluster_nor_events_nor_the_job(monkeypatch) -> None:
    """Only the countdowns change."""
    async with top(agent_with(), (140, 40)) as pilot:
        await shows(pilot, "exit 75", "07:51:09")
        with monkeypatch.context() as patch:
            pilot.app.draw()
            for panel in ("cluster_panels", "event_panel", "job_panel"):
                patch.setattr(f"leader.display.top.main_view.{panel}", None)
            pilot.app.draw()


async def test_enter_opens_a_logged_run_and_escape_goes_back() -> None:
    """Output is no markup, long lines wrap, and a piece may end inside a line."""
    agent = agent_with()
    agent.listing = RunListing("web-2", WALL_MS, (LOGGED,), trimmed_ms=1)
    async with top(agent) as pilot:
        await shows(pilot, "send-mails")
        await pilot.press("enter")
        await shows(pilot, "old-run  2026-11-24 07:52:10 UTC  done", "were trimmed")
        await pilot.press("down", "enter")
        for piece in (
            ("[red]a\tb", ""),
            ("c\n\n" + "x" * 79, ""),
            ("日本", ""),
            ("", "omitted"),
            ("end", ""),
        ):
            agent.output.put_nowait(piece)
        await shows(
            pilot, "send-mails succeeded", f"\n[red]a  bc\n\n{'x' * 79}\n日本\n[leader: omitted]\nend\n"
        )
        await pilot.press("escape")
        await shows(pilot, "STARTED")
        await pilot.press("escape")
        await shows(pilot, "RECENT")
    assert agent.opened_runs == ["old-run"]


async def test_job_dialog_shows_the_runs_of_the_selected_election() -> None:
    """Another election has a job of the same name, which comes first in the agent's response."""
    other = replace(SCHEDULED, job="send-mails", election="batch", runs=(OLD,))
    async with top(agent_with(replace(JOBS, jobs=(other, JOBS.jobs[-1])))) as pilot:
        await shows(pilot, "send-mails")
        await pilot.press("enter")
        await shows(pilot, "STARTED", "07:51:09 UTC  failed")
        assert "old-run" not in screen(pilot)


async def test_output_follows_its_end_unless_the_user_has_scrolled_up() -> None:
    """End resumes following."""
    agent = agent_with()
    async with top(agent) as pilot:
        await shows(pilot, "send-mails")
        await pilot.press("enter", "enter")
        agent.output.put_nowait(("".join(f"line {number}.\n" for number in range(100)), ""))
        await shows(pilot, "line 99.")
        await pilot.press("home")
        await shows(pilot, "line 0.")
        agent.output.put_nowait(("later\n", ""))
        await eventually(agent.output.empty)
        await shows(pilot, "line 0.")
        await pilot.press("end")
        await shows(pilot, "later")
        agent.output.put_nowait(("latest\n", ""))
        await shows(pilot, "latest")


async def test_job_lists_recent_runs_until_the_run_log_returns(monkeypatch) -> None:
    """It says that the list is short."""
    monkeypatch.setattr("leader.display.top.job_dialog.REFRESH_S", 0.02)
    agent = agent_with()
    async with top(agent) as pilot:
        await shows(pilot, "send-mails")
        await pilot.press("enter")
        await shows(pilot, "07:51:09 UTC  failed", "the run log is not available")
        agent.listing = RunListing("web-2", WALL_MS, (LOGGED,))
        await shows(pilot, "old-run")
        await eventually(lambda: "not available" not in screen(pilot))


async def test_filter_typed_in_one_burst_finds_an_unnamed_job_by_its_command() -> None:
    """Its letters include the keys for sorting and pausing."""
    agent = agent_with(UNNAMED)
    agent.commands = UNNAMED_COMMANDS
    async with top(agent, (110, 24)) as pilot:
        await shows(pilot, "console app:invoices")
        for key in (Key("slash", "/"), *(Key(letter, letter) for letter in "sitemap")):
            pilot.app.post_message(key)
        await eventually(lambda: re.findall(r"app:(\w+)", screen(pilot)) == ["sitemap"])


async def test_unattended_table_stays_at_the_top_when_its_first_job_recovers() -> None:
    """That job moves to the end of the list."""
    failing = replace(MANY.jobs[99], failure=FAILED)
    agent = agent_with(replace(MANY, jobs=(*MANY.jobs[:99], failing)))
    async with top(agent) as pilot:
        await shows(pilot, "job-0099")
        agent.job_report = replace(MANY, jobs=MANY.jobs[:100])
        await eventually(lambda: "job-0099" not in screen(pilot))
        await shows(pilot, "job-0000")


async def test_job_table_counts_its_jobs_and_the_rows_out_of_view() -> None:
    """The numbers follow scrolling and filtering."""
    async with top(agent_with(replace(MANY, jobs=MANY.jobs[:40])), (79, 24)) as pilot:
        await shows(pilot, "job-0010", "below")
        hidden = 40 - screen(pilot).count("job-00")
        await shows(pilot, f"\n40 jobs  ↓ {hidden} below\n")
        await pilot.press("end")
        await shows(pilot, "job-0039", f"\n40 jobs  ↑ {hidden} above\n")
        await pilot.press("slash", *"job-001", "enter")
        await shows(pilot, "\n10 of 40 jobs\n")


@pytest.mark.parametrize(
    ("size", "titles"), [((110, 24), ["NEXT"]), ((140, 40), ["TOOK", "SCHEDULE", "NODE"])]
)
async def test_command_has_its_own_column_which_is_cut_to_fit(size, titles) -> None:
    """The other job's name stays whole."""
    unnamed, named = UNNAMED.jobs[0], replace(JOBS.jobs[-1], job="send-reminders", recent=("failed",) * 10)
    agent = agent_with(replace(JOBS, jobs=(unnamed, named)))
    agent.commands = {unnamed.lines[0]: "rsync" + " --exclude=cache" * 12}
    async with top(agent, size) as pilot:
        await shows(pilot, "COMMAND", "│ send-reminders ", *titles)
        assert re.search(r"│ php\S* .* rsync --exclude=.*… │", screen(pilot))


async def test_job_has_one_name_in_its_row_its_dialogs_and_the_notification() -> None:
    """The agent gets the exact name."""
    job = replace(JOBS.jobs[-1], job="backup-5ge4jrtqge", lines=(replace(LINE, guard="leader-once"),))
    agent = agent_with(replace(JOBS, jobs=(job,)))
    agent.short_names = {job.job: "backup"}
    async with top(agent, (140, 40)) as pilot:
        for key, text in (("0", "╭─ backup "), ("x", "Disable backup?"), ("y", "backup is disabled")):
            await pilot.press(key)
            await shows(pilot, text)
            assert job.job not in screen(pilot)
        await pilot.press("enter", "enter")
        await shows(pilot, "backup failed on web-1")
    assert agent.calls[0] == f"disable {job.job} default"


async def test_long_location_does_not_displace_took_and_schedule() -> None:
    """The user cannot read the line."""
    job = UNNAMED.jobs[0]
    line = replace(job.lines[0], file="/etc/cron.d/nightly-maintenance-of-the-shop-database")
    async with top(
        agent_with(replace(JOBS, jobs=(replace(job, lines=(line,)), JOBS.jobs[-1]))), (100, 24)
    ) as pilot:
        await shows(pilot, "php", "TOOK", "SCHEDULE")


def report_with_run_on(node: str):
    """Return jobs whose columns do not all fit in 80, one of which is running on `node`."""
    run = replace(FAILED, state="running", node=node, duration_ms=None, code=None)
    running = replace(SCHEDULED, job="reindex", running=(run,), runs=(run,), recent=("running",) * 10)
    return replace(JOBS, jobs=(*JOBS.jobs, running))


@pytest.mark.parametrize(
    ("view", "node", "width"),
    [
        (LEADING, "web-3", 80),
        (LEADING, "web-3", 60),
        (LEADING, "ip-10-0-12-34.eu-west-1.compute.internal", 80),
        (NO_MAJORITY, "web-2", 80),
    ],
)
async def test_narrow_table_names_the_node_of_a_run_outside_the_leader(view, node, width) -> None:
    """The header shows only the leader, so the run would seem to be there. Names often differ at the end."""
    async with top(agent_with(report_with_run_on(node), view), (width, 24)) as pilot:
        await shows(pilot, "reindex", "NODE")
        assert re.search(
            rf"^(│ )?reindex .* running +1m1s .*{node.split('.')[0]} ?", screen(pilot), re.MULTILINE
        )


async def test_next_run_keeps_its_countdown_without_a_majority() -> None:
    """The header says why nothing starts."""
    async with top(agent_with(replace(JOBS, jobs=(SCHEDULED,)), NO_MAJORITY)) as pilot:
        await shows(pilot, "no job can start", "never run         -        1h")


async def test_key_hints_say_that_pause_affects_the_node() -> None:
    """The keys beside it affect the selected job."""
    async with top(agent_with(), (100, 24)) as pilot:
        await shows(pilot, "R run", "p pause node")
        await pilot.press("2")
        await shows(pilot, "escape back  p pause node")


@pytest.mark.parametrize("run_count", [1, 200])
async def test_last_failure_follows_the_runs_without_a_gap(run_count) -> None:
    """Many runs scroll, and do not push it off the screen."""
    agent = agent_with()
    output = JobOutputView("send-mails", "default", FAILED, True, truncated=False, text="no space")
    agent.job_action_response = asdict(output)
    runs = tuple(replace(LOGGED, started_ms=OLD.started_ms - number) for number in range(run_count))
    agent.listing = RunListing("web-2", WALL_MS, runs)
    async with top(agent, (140, 40)) as pilot:
        await shows(pilot, "send-mails")
        await pilot.press("enter")
        await eventually(lambda: re.search(r"old-run.*\n.*\n.*of the failed run.*\nno space", screen(pilot)))
        first, *_, last = screen(pilot).splitlines()
        assert first == "job send-mails"
        assert last.startswith("escape back")


async def test_live_output_shows_the_elapsed_time_until_the_run_ends() -> None:
    """The time advances although the job prints nothing."""
    run, wall_ms = replace(FAILED, state="running", duration_ms=None, code=None), WALL_MS
    job = replace(SCHEDULED, running=(run,), runs=(run,), recent=("running",))
    agent = agent_with(replace(JOBS, jobs=(job,)))
    async with TopApp(agent, lambda: 0, lambda: wall_ms).run_test() as pilot:
        await shows(pilot, "archive")
        await pilot.press("enter", "enter")
        await shows(pilot, "1m1s so far")
        wall_ms += 5000
        await shows(pilot, "1m6s so far")
        agent.job_report = replace(JOBS, jobs=(replace(SCHEDULED, runs=(FAILED,), recent=("failed",)),))
        await shows(pilot, "after 900ms")
        assert "so far" not in screen(pilot)


async def test_job_table_drops_columns_and_cuts_no_cell() -> None:
    """The name fits at all these widths."""
    async with top(agent_with(replace(JOBS, jobs=JOBS.jobs[-1:]))) as pilot:
        for width in range(46, 100, 7):
            await pilot.resize_terminal(width, 24)
            await shows(pilot, "exit 75")
            await eventually(lambda: "…" not in screen(pilot).partition("JOB")[2])


@pytest.mark.parametrize(
    ("view", "keys", "message"),
    [
        (NO_MAJORITY, ["x"], "cannot disable a job without a majority"),
        (NO_MAJORITY, ["enter", "c"], "cannot clear a job without a majority"),
        (LEADING, ["end", "x"], "only asks who leads"),
        (LEADING, ["down", "c"], "invoices has no alert to clear"),
        (LEADING, ["u"], "web-2 is not paused"),
        (replace(LEADING, nodes=LEADING.nodes[1:2]), ["d"], "no other node can lead"),
        *((LEADING, [key], "use sudo") for key in "dpxcR"),
    ],
)
async def test_action_that_cannot_work_says_so_without_asking(view, keys, message) -> None:
    """The user also lacks the permission."""
    agent = agent_with(view=view)
    agent.denial = "use sudo"
    async with top(agent) as pilot:
        await shows(pilot, "send-mails")
        await pilot.press(*keys)
        await shows(pilot, message)
        assert "y: confirm" not in screen(pilot)
    assert [call for call in agent.calls if not call.startswith("logs")] == []
