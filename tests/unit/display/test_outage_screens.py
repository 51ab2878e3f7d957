"""The lists of jobs and runs during and after an outage."""

from dataclasses import asdict, replace

import pytest

from leader.base.durations import DAY_MS, MINUTE_MS
from leader.display.job_list import JobStatusPresenter, summarize_jobs
from leader.display.jobs import job_notes, job_state_lines, job_table, piped_job_table, run_table
from leader.display.logged_runs import logged_run_table
from leader.display.verdict import describe_problem, verdict_lines
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.job_status import JobWaits, LateRunForecast
from leader.model.run_details import RunTicket
from leader.model.run_log import ListedRun, RunListing
from leader.problems.model import Problem
from leader.problems.slow_runs import describe_slow_run
from leader.problems.verdict import Verdict
from tests.support.job_words import job_words
from tests.unit.display.examples import HEALTHY
from tests.unit.display.job_examples import FAILED, JOBS, PROBLEMS, SCHEDULED, WALL_MS
from tests.unit.display.rendering import render

ACTIVE = replace(
    FAILED, id="active", state="running", started_ms=WALL_MS - 9 * MINUTE_MS, duration_ms=None, code=None
)
MISSED = replace(FAILED, state="missed", duration_ms=None, code=None)
RUNNING_JOB = replace(SCHEDULED, running=(ACTIVE,), recent=("running",))


def problem_of(job: str, kind: str = "missed", outcome: str = "was missed", **fields) -> Problem:
    """Return a job's problem."""
    return Problem(kind, **job_words(job, outcome), election="default", job=job, **fields)


@pytest.mark.parametrize(
    ("fields", "result"),
    [
        ({}, "running"),
        ({"forecast": LateRunForecast("archive", "default", 0, "waits")}, "running"),
        ({"waits": JobWaits("archive", "default", {"active": "dump"})}, "waiting for dump"),
        ({"problem": problem_of("archive", "slow")}, "slow"),
        ({"problem": problem_of("archive", "stuck")}, "stuck"),
    ],
)
def test_active_run_is_shown_although_a_later_one_was_missed(fields, result: str) -> None:
    """It has its own age and node, and is not green. Scripts still get the last run."""
    status = replace(RUNNING_JOB, failure=MISSED, recent=("missed", "running"))
    job = JobStatusPresenter(status, problem_of("archive"), WALL_MS)._replace(**fields)
    assert f"▸○ {result} 9m web-1 9m+" in " ".join(render(job_table([job]), width=80).split())
    assert "green" not in job.result().style
    assert piped_job_table([job]).rows[0][1].text == "missed"


@pytest.mark.parametrize(
    ("node", "result"), [("web-1", ("running", "bold green")), ("web-2", ("last seen running", "yellow"))]
)
def test_without_a_majority_only_an_own_run_is_green(node: str, result) -> None:
    """Another node's run may be slow by now, or have ended."""
    (job,) = summarize_jobs(replace(JOBS, node=node, jobs=(RUNNING_JOB,)), [Problem("no-majority", "")])
    assert (job.result()[:2], job.age(job.displayed_run)) == (result, "9m")


@pytest.mark.parametrize(("limit_ms", "limit"), [(30_000, "30s"), (61_500, "1m1s500ms")])
def test_screens_give_a_slow_runs_present_age(limit_ms: int, limit: str) -> None:
    """The message of the alert and of the JSON keeps the limit."""
    run = JobHistoryEntry("active", "running", "web-1", 1, ACTIVE.started_ms, ACTIVE.started_ms, 0)
    outcome = describe_slow_run(
        JobHistory(("archive", "default")), run, RunTicket("active", slow_after_ms=limit_ms)
    )
    problem = problem_of("archive", "slow", outcome, at_ms=ACTIVE.started_ms + limit_ms)
    job = JobStatusPresenter(RUNNING_JOB, problem, WALL_MS)
    sentence = f"archive is slow on web-1: still running after 9m, expected within {limit}"
    assert describe_problem(problem, WALL_MS) == f"job {sentence}"
    assert next(job_notes([job])).text == job_state_lines(job)[0].text == sentence
    assert problem.message.endswith(f"still running after {limit}")


def test_jobs_with_the_same_problem_share_a_note() -> None:
    """Recovered jobs share one even if their counts differ."""
    problems = [problem_of(name) for name in "abcde"]
    problems += (
        problem_of(f"r{n}", "lost-runs", f"had {n} missed runs", subject="missed") for n in range(2, 6)
    )
    jobs = [JobStatusPresenter(replace(SCHEDULED, job=each.job), each, WALL_MS) for each in problems]
    assert [note.text for note in job_notes(jobs)] == [
        "each of a, b, c and 2 more was missed",
        "4 recovered jobs had missed runs in the last 10 minutes: r2, r3, r4 and 1 more",
    ]


def test_missed_run_has_no_node_on_a_terminal() -> None:
    """Nobody has run it. A pipe keeps the node that has recorded it."""
    table = run_table(JobStatusPresenter(replace(SCHEDULED, runs=(MISSED,)), None, WALL_MS))
    assert ["web-1" in render(table, width=width) for width in (80, None)] == [False, True]


def test_count_of_further_failures_is_no_item_of_the_verdict() -> None:
    """It has neither a dash nor a problem's colour."""
    *_, last = verdict_lines(Verdict(HEALTHY, replace(PROBLEMS, problems=tuple(map(problem_of, "abcde")))))
    assert (last.marker, *last[:2]) == ("  ", "and 2 more failing jobs", "dim")


def test_narrow_run_table_keeps_names_and_nodes_and_hides_ids_of_skips() -> None:
    """The date gives way first. A pipe has every ID."""
    runs = (
        replace(MISSED, id="skip-2", state="skipped"),
        replace(FAILED, id="12345678", started_ms=WALL_MS - DAY_MS),
    )
    name = "export-all-customer-data"
    listed = (
        ListedRun(
            **asdict(run), job=name, election="default", tick_ms=run.started_ms, attempts=1, stop_cause=""
        )
        for run in runs
    )
    table = logged_run_table(RunListing("web-1", WALL_MS, tuple(listed)))
    assert [" ".join(line.split()) for line in render(table, width=80).splitlines()[1:]] == [
        f"- 07:51:09 UTC {name} skipped web-1 - -",
        f"12345678 Nov 24 07:52 {name} failed web-1 900ms 75",
    ]
    assert "2026-11-24 07:52:10 UTC" in render(table, width=120)
    assert "skip-2    2026-11-25T07:51:09Z" in render(table, width=None)
