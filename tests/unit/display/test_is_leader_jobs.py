"""How the screens name `is-leader` jobs, and what they say about their last runs."""

import re
from dataclasses import replace

from leader.display.job_list import ENDED_NOTE, summarize_jobs
from leader.display.jobs import job_notes, job_state_lines, job_table
from leader.display.logged_runs import describe_run
from leader.display.screen_data import ScreenData
from leader.display.status_screen import piped_status, terminal_status
from leader.display.web.model import WebPageQuery
from leader.display.web.page import write_page
from leader.model.annotations import AnnotationReport
from leader.model.job_status import JobDisableRecord, JobRunSummary
from leader.problems.model import Problem, ProblemReport
from leader.problems.verdict import Verdict
from tests.support.job_words import job_words
from tests.unit.display.fakes import FakeAgent, screen, shows, top
from tests.unit.display.job_examples import JOBS, WALL_MS
from tests.unit.display.panel_examples import LEADING, PLAIN_JOB, THREE
from tests.unit.display.rendering import render

REPORT = replace(JOBS, jobs=(PLAIN_JOB,))
NAMES = AnnotationReport(short_names={PLAIN_JOB.job: "sync_orders"})
LOST = Problem(
    "lost-runs",
    **job_words("sync_orders", "missed a run"),
    election="default",
    job=PLAIN_JOB.job,
    at_ms=WALL_MS,
)


def page(problems=(), report=REPORT, **more) -> str:
    """Render the overview."""
    data = ScreenData(THREE, ProblemReport("a", WALL_MS, problems), jobs=report, **more)
    return write_page(data, WebPageQuery())


def test_columns_that_are_empty_in_every_row_are_dropped() -> None:
    """A line that only asks has no run, so there is no age or node."""
    titles = render(job_table(summarize_jobs(REPORT)), width=120).splitlines()[0]
    assert titles.split() == ["JOB", "RESULT", "NEXT", "SCHEDULE", "LINE"]
    header = page().partition('<table class="jobs">')[2].partition("</thead>")[0]
    assert re.findall(">([^<]+)</th>", header) == ["Job", "Result", "Next run", "Schedule", "Line"]


def test_screens_have_the_short_name_while_links_and_pipes_keep_the_exact_one() -> None:
    """Only a job's details name both."""
    jobs = summarize_jobs(REPORT, [LOST], annotations=NAMES)
    verdict = Verdict(THREE, ProblemReport("a", WALL_MS, (LOST,)))
    html = page((LOST,), annotations=NAMES)
    for text in render(*terminal_status(verdict, jobs, None), width=200), re.sub("<[^>]*>", " ", html):
        assert (text.count("sync_orders") > 1, PLAIN_JOB.job in text) == (True, False)
    assert f'job <a href="?job={PLAIN_JOB.job}">sync_orders</a> missed' in html
    assert f"\n{PLAIN_JOB.job} " in render(*piped_status(verdict, jobs, None), width=None)
    assert f"exact name, for scripts: {PLAIN_JOB.job}" in render(*job_state_lines(jobs[0]), width=200)


async def test_every_screen_shows_an_ended_run_with_its_node_and_no_success() -> None:
    """Its mark is neither that of a success nor that of a failure."""
    run = JobRunSummary("leader.line-1", "ended", "web-1", 1, WALL_MS - 52_000, 900, None, manual=False)
    lines = tuple(replace(line, is_claiming=True) for line in PLAIN_JOB.lines)
    job = replace(PLAIN_JOB, lines=lines, recent=("ended",), last_result=run, runs=(run,))
    agent = FakeAgent(LEADING)
    agent.job_report = replace(JOBS, jobs=(job, JOBS.jobs[0]))
    jobs = summarize_jobs(agent.job_report)
    async with top(agent, (100, 24)) as pilot:
        await shows(pilot, "python3", "q quit  enter open  R run  x disable", ENDED_NOTE)
        texts = [screen(pilot), render(job_table(jobs), width=100)]
    for text in texts:
        assert re.search(r"python3\S* +• +ended +52s .*web-1", text), text
    verdict = Verdict(THREE, ProblemReport("a", WALL_MS, ()))
    details = render(*job_state_lines(jobs[0]), width=100)
    assert "succe" not in details
    for text in (
        details,
        render(*terminal_status(verdict, jobs, None), width=80),
        page(report=agent.job_report),
    ):
        assert text.count(ENDED_NOTE) == 1
    assert describe_run("dump", run).startswith("dump ended on web-1 after 900ms")


def test_note_about_a_personal_job_has_its_name_instead_of_its_alias() -> None:
    """The alert about it has only the line, and sends its reader to this list."""
    missed = replace(LOST, kind="missed", **job_words("crontabs/guest:3", "was missed"))
    text = render(*job_notes(summarize_jobs(REPORT, [missed])), width=200)
    assert f"{PLAIN_JOB.job} was missed" in text


async def test_removed_job_is_listed_only_in_a_pipe_unless_it_is_disabled_or_in_trouble() -> None:
    """Every deploy would otherwise add rows."""
    disable = JobDisableRecord(WALL_MS - 1000, None, "", "root", "a")
    gone, off, bad = (
        replace(PLAIN_JOB, job=f"job-{it}", lines=(), removed=True) for it in ("gone", "off", "bad")
    )
    agent = FakeAgent(THREE)
    agent.job_report = replace(JOBS, jobs=(gone, replace(off, disabled=disable), bad))
    agent.problems = (replace(LOST, kind="failed", job=bad.job),)
    async with top(agent) as pilot:
        await shows(pilot, off.job, bad.job)
        texts = screen(pilot), page(agent.problems, agent.job_report)
    assert [(off.job in text, gone.job in text) for text in texts] == [(True, False)] * 2
    verdict = Verdict(THREE, ProblemReport("a", WALL_MS, ()))
    assert gone.job in render(*piped_status(verdict, summarize_jobs(agent.job_report), None), width=None)
