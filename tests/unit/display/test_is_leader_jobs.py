"""How the screens name `is-leader` jobs, and what they say about their last runs."""

import re
from dataclasses import replace

import pytest

from leader.base.snapshot import LeadershipHistoryView
from leader.display.job_list import short_names, summarize_jobs, with_labels
from leader.display.jobs import job_notes, job_state_lines, job_table
from leader.display.logged_runs import describe_run
from leader.display.status_screen import piped_status, terminal_status
from leader.display.web.model import WebPageData, WebPageQuery
from leader.display.web.page import write_page
from leader.jobs.crontab.command_labels import JobLabel
from leader.model.job_status import JobRunSummary
from leader.problems.model import Problem, ProblemReport
from leader.problems.verdict import Verdict
from tests.unit.display.fakes import FakeAgent, screen, shows, top
from tests.unit.display.job_examples import JOBS, SCHEDULED, UNNAMED, WALL_MS
from tests.unit.display.rendering import render
from tests.unit.display.test_panels import LEADING, PLAIN_JOB, THREE

REPORT = replace(JOBS, jobs=(PLAIN_JOB,))
LOST = Problem(
    "lost-runs",
    f"{PLAIN_JOB.job} missed a run",
    election="default",
    job=PLAIN_JOB.job,
    at_ms=WALL_MS,
)


def page(problems=(), **more) -> str:
    """Render the overview."""
    data = WebPageData(
        THREE, LeadershipHistoryView((), ()), REPORT, ProblemReport("a", WALL_MS, problems), **more
    )
    return write_page(data, WebPageQuery())


def test_columns_that_are_empty_in_every_row_are_dropped() -> None:
    """A line that only asks has no run, so there is no age or node."""
    titles = render(job_table(summarize_jobs(REPORT), {}), width=120).splitlines()[0]
    assert titles.split() == ["JOB", "RESULT", "NEXT", "SCHEDULE", "LINE"]
    header = page().partition('<table class="jobs">')[2].partition("</thead>")[0]
    assert re.findall(">([^<]+)</th>", header) == ["Job", "Result", "Next run", "Schedule", "Line"]


@pytest.mark.parametrize(
    ("other", "is_short"),
    [
        (replace(PLAIN_JOB, job="php-aaaaaaaaaa"), True),
        (replace(SCHEDULED, job="python3-aaaaaaaaaa"), True),
        (replace(PLAIN_JOB, job="python3-aaaaaaaaaa"), False),
        (replace(PLAIN_JOB, job="python3-aaaaaaaaaa", election="other"), False),
        (replace(SCHEDULED, job="python3"), False),
    ],
    ids=["another program", "a recorded job", "the same program", "another election", "a chosen name"],
)
def test_hash_is_dropped_unless_two_jobs_would_look_alike(other, is_short) -> None:
    """A recorded job always keeps its hash."""
    assert (short_names([PLAIN_JOB, other]).get(PLAIN_JOB.job) == "python3") is is_short


def test_command_that_equals_another_jobs_name_does_not_replace_the_generated_name() -> None:
    """`top` would list two jobs as `python3`."""
    jobs = summarize_jobs(replace(JOBS, jobs=(PLAIN_JOB, replace(SCHEDULED, job="python3"))))
    _, plain = with_labels(jobs, {(PLAIN_JOB.job, "default"): JobLabel("python3", "python3")})
    assert (plain.name().text, plain.label.text) == (PLAIN_JOB.job, "")


async def test_warning_has_the_exact_name_that_job_clear_needs() -> None:
    """Only the table drops the hash."""
    verdict, jobs = Verdict(THREE, ProblemReport("a", WALL_MS, (LOST,))), summarize_jobs(REPORT, [LOST])
    agent = FakeAgent(THREE)
    agent.job_report, agent.problems = REPORT, (LOST,)
    async with top(agent) as pilot:
        await shows(pilot, f"job {LOST.message}")
        texts = [screen(pilot), render(*terminal_status(verdict, jobs, None), *job_notes(jobs), width=200)]
    for text in (*texts, re.sub("<[^>]*>", "", page((LOST,)))):
        assert LOST.message in text
    assert f'job <a href="?job={PLAIN_JOB.job}">{PLAIN_JOB.job}</a> missed' in page((LOST,))
    assert PLAIN_JOB.job in render(*piped_status(verdict, jobs, None), width=None)


@pytest.mark.parametrize("width", [80, 160])
def test_job_with_an_unreadable_command_has_its_location_once(width) -> None:
    """Nothing else tells such jobs apart, so a narrow terminal keeps it too."""
    labels = {(job.job, job.election): JobLabel() for job in UNNAMED.jobs}
    text = render(job_table(with_labels(summarize_jobs(UNNAMED), labels), {}), width=width)
    assert text.count("cron.d/jobs:10") == 1


async def test_every_screen_shows_an_ended_run_with_its_node_and_no_success() -> None:
    """Its mark is neither that of a success nor that of a failure, and no key offers to run the job."""
    run = JobRunSummary("leader.line-1", "ended", "web-1", 1, WALL_MS - 52_000, 900, None, manual=False)
    lines = tuple(replace(line, is_claiming=True) for line in PLAIN_JOB.lines)
    job = replace(PLAIN_JOB, lines=lines, recent=("ended",), last_result=run, runs=(run,))
    agent = FakeAgent(LEADING)
    agent.job_report = replace(JOBS, jobs=(job,))
    jobs = summarize_jobs(agent.job_report)
    async with top(agent, (100, 24)) as pilot:
        await shows(pilot, "python3", "q quit  enter open  x disable")
        texts = [screen(pilot), render(job_table(jobs, {}), width=100)]
    for text in texts:
        assert re.search(r"python3 +• +ended +52s .*web-1", text), text
    assert "succe" not in render(*job_state_lines(jobs[0]), width=100)
    assert describe_run("dump", run).startswith("dump ended on web-1 after 900ms")


def test_note_about_a_personal_job_has_its_name_instead_of_its_alias() -> None:
    """The alert about it has only the line, and sends its reader to this list."""
    missed = replace(LOST, kind="missed", fault="crontabs/guest:3 was missed")
    text = render(*job_notes(summarize_jobs(REPORT, [missed])), width=200)
    assert f"{PLAIN_JOB.job} was missed" in text
