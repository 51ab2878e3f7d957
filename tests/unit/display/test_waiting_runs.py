"""Waiting, cancelled and slow runs in the job tables and in `leader top`."""

from dataclasses import replace

from leader.display.job_list import summarize_jobs
from leader.display.jobs import job_table, piped_job_table, piped_run_table
from leader.model.annotations import AnnotationReport
from leader.model.job_status import JobRunNotes, JobWaits
from leader.model.stop_causes import CANCELLED_WAIT_CODE
from leader.problems.model import Problem
from tests.unit.display.fakes import shows, top
from tests.unit.display.job_examples import FAILED, JOBS, SCHEDULED, WALL_MS
from tests.unit.display.rendering import render
from tests.unit.display.top_jobs import agent_with

RUN = replace(FAILED, state="running", started_ms=WALL_MS - 60_000, duration_ms=None, code=None)
UPLOAD = replace(SCHEDULED, job="upload", running=(RUN,), runs=(RUN,), recent=("running",))
WAITS = JobWaits("upload", "default", {RUN.id: "dump"})


def presenters(*jobs, waits=WAITS, problems=()):
    """Join these jobs with their waits and problems."""
    return summarize_jobs(replace(JOBS, jobs=jobs), problems, annotations=AnnotationReport(waits=(waits,)))


def test_slow_and_running_jobs_come_before_waiting_ones():
    """A long queue must not hide the job that holds it up."""
    slow = Problem("slow", "", election="default", job="index")
    jobs = presenters(UPLOAD, replace(UPLOAD, job="dump"), replace(UPLOAD, job="index"), problems=[slow])
    assert [job.result().text for job in jobs] == ["slow", "running", "waiting for dump"]


def test_piped_tables_keep_the_state_of_a_waiting_run():
    """Only the last column of the runs has the wait."""
    jobs = presenters(UPLOAD)
    for table in (piped_job_table(jobs), piped_run_table(jobs, JobRunNotes())):
        row = render(table, width=None).splitlines()[1]
        assert row.split()[1] == "running"
    assert row.endswith("it is waiting for dump")


def test_longest_awaited_name_fits_a_narrow_terminal():
    """The name is shortened."""
    jobs = presenters(UPLOAD, waits=replace(WAITS, waiting_for={RUN.id: "x" * 64}))
    row = render(job_table(jobs), width=60).splitlines()[1]
    assert ("x…" in row, len(row) <= 60) == (True, True)


def test_cancelled_wait_is_shown_like_a_skip():
    """An outdated index hides no failed run."""
    run = replace(FAILED, state="stopped", code=CANCELLED_WAIT_CODE)
    status = replace(UPLOAD, running=(), last_result=run, recent=("stopped", "failed", "stopped"))
    (job,) = presenters(status, waits=JobWaits("upload", "default", cancelled=(0, 1)))
    assert (job.result().text, job.recent().text) == ("cancelled", "✘✘·")


async def test_top_names_the_awaited_job_in_the_list_and_on_the_jobs_screen():
    """The wait comes from the annotations."""
    agent = agent_with(replace(JOBS, jobs=(UPLOAD,)))
    agent.waits = (WAITS,)
    async with top(agent, (140, 24)) as pilot:
        await shows(pilot, "waiting for dump")
        await pilot.press("enter")
        await shows(pilot, "UTC: waiting for dump", "UTC  waiting for dump")
