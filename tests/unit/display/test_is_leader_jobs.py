"""How the screens name `is-leader` jobs, and what they say about their last runs."""

import re
from dataclasses import replace

import pytest

from leader.base.snapshot import LeadershipHistoryView
from leader.display.job_list import short_names, summarize_jobs, with_labels
from leader.display.jobs import job_notes, job_table, piped_job_table
from leader.display.status_screen import piped_status, terminal_status
from leader.display.web.model import WebPageData, WebPageQuery
from leader.display.web.page import write_page
from leader.jobs.crontab.command_labels import JobLabel
from leader.model.annotations import AnnotationReport
from leader.model.job_status import IsLeaderResult
from leader.model.uncertain_runs import POSSIBLY_MISSED
from leader.problems.model import Problem, ProblemReport
from leader.problems.verdict import Verdict
from tests.unit.display.fakes import FakeAgent, screen, shows, top
from tests.unit.display.job_examples import JOBS, SCHEDULED, UNNAMED, WALL_MS
from tests.unit.display.rendering import render
from tests.unit.display.test_panels import PLAIN_JOB, THREE

REPORT = replace(JOBS, jobs=(PLAIN_JOB,))
LOST = Problem(
    "lost-runs",
    f"{PLAIN_JOB.job} may have missed a run",
    election="default",
    job=PLAIN_JOB.job,
    subject=POSSIBLY_MISSED,
    at_ms=WALL_MS,
)


def annotations(outcome: str, node: str = "") -> AnnotationReport:
    """Return the result of a run that was due 52 s ago."""
    result = IsLeaderResult("default", WALL_MS - 52_000, outcome, node, (PLAIN_JOB.job,))
    return AnnotationReport(is_leader_results=(result,))


def page(problems=(), **more) -> str:
    """Render the overview."""
    data = WebPageData(
        THREE, LeadershipHistoryView((), ()), REPORT, ProblemReport("a", WALL_MS, problems), **more
    )
    return write_page(data, WebPageQuery())


@pytest.mark.parametrize(
    ("outcome", "node", "words"),
    [
        ("led", "web-1", "web-1 led"),
        ("may-be-lost", "", "may be lost"),
        ("pending", "", "pending"),
        ("a-newer-outcome", "", "unknown"),
    ],
)
async def test_every_screen_has_the_same_words_and_a_pipe_says_unknown(outcome, node, words) -> None:
    """Only a pipe keeps the hash, and it has no age."""
    known = annotations(outcome, node)
    jobs = summarize_jobs(REPORT, annotations=known)
    status = terminal_status(Verdict(THREE, ProblemReport("a", WALL_MS, ())), jobs, None)
    agent = FakeAgent(THREE)
    agent.job_report, agent.is_leader_results = REPORT, known.is_leader_results
    async with top(agent) as pilot:
        await shows(pilot, words)
        texts = [screen(pilot), render(job_table(jobs, {}), width=80), render(*status, width=80)]
    for text in (*texts, re.sub("<[^>]*>", " ", page(annotations=known))):
        assert re.search(rf"python3 +{words} +52s", text), text
    row = render(piped_job_table(jobs), width=None).splitlines()[1]
    assert row.split()[:4] == [PLAIN_JOB.job, "unknown", "-", "-"]


def test_result_is_not_pending_during_an_outage() -> None:
    """No leader is about to confirm it."""
    outage = Problem("no-leader", "nobody leads", election="default")
    (job,) = summarize_jobs(REPORT, [outage], annotations=annotations("pending"))
    assert (job.result().text, job.result_age_ms) == ("unknown", None)


def test_columns_that_are_empty_in_every_row_are_dropped() -> None:
    """An agent of 0.8 sends no result, so there is no age either."""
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


async def test_warning_names_the_job_as_the_table_does() -> None:
    """The page still links to the exact name."""
    verdict, jobs = Verdict(THREE, ProblemReport("a", WALL_MS, (LOST,))), summarize_jobs(REPORT, [LOST])
    agent = FakeAgent(THREE)
    agent.job_report, agent.problems = REPORT, (LOST,)
    async with top(agent) as pilot:
        await shows(pilot, "job python3 may have missed a run")
        texts = [screen(pilot), render(*terminal_status(verdict, jobs, None), *job_notes(jobs), width=200)]
    for text in (*texts, re.sub("<[^>]*>", "", page((LOST,)))):
        assert ("python3 may have missed a run" in text, PLAIN_JOB.job in text) == (True, False)
    assert f'job <a href="?job={PLAIN_JOB.job}">python3</a> may' in page((LOST,))
    assert PLAIN_JOB.job in render(*piped_status(verdict, jobs, None), width=None)


@pytest.mark.parametrize("width", [80, 160])
def test_job_with_an_unreadable_command_has_its_location_once(width) -> None:
    """Nothing else tells such jobs apart, so a narrow terminal keeps it too."""
    labels = {(job.job, job.election): JobLabel() for job in UNNAMED.jobs}
    text = render(job_table(with_labels(summarize_jobs(UNNAMED), labels), {}), width=width)
    assert text.count("cron.d/jobs:10") == 1
