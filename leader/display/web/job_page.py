"""The web page of one job: what `leader jobs NAME` shows without its commands, and charts of durations."""

from collections.abc import Iterator

from leader.base.sanitize import name_argument, printable
from leader.display.job_list import summarize_jobs
from leader.display.job_trend import displayed_days
from leader.display.jobs import crontab_line_details, job_state_lines
from leader.display.logged_runs import job_listing_note, logged_run_table, runs_of_job
from leader.display.screen_data import ScreenData
from leader.display.web.chart import duration_chart
from leader.display.web.markup import Html, element, remedy, styled, table_section, unbroken_words
from leader.display.web.model import WebPageQuery
from leader.display.web.trend_chart import trend_chart
from leader.model.run_log import RunListing


def job_page(data: ScreenData, query: WebPageQuery) -> Iterator[Html]:
    """Render the job that the query names, once for each election that has it."""
    yield element("nav", element("a", "← All jobs and problems", href=WebPageQuery(every=query.every).url))
    if not data.jobs.jobs:  # for this page, the report has only the jobs of that name
        # The name may be one that several jobs would share, such as `python`.
        search = element("a", "Search for it", href=WebPageQuery(search=query.job, every=query.every).url)
        yield element("p", f"This node knows no job “{printable(query.job)}”. ", search)
    problems = data.report.problems
    inputs = data.jobs, problems, data.scanned_leaders, data.annotations, data.names
    for job in summarize_jobs(*inputs, is_one_name=True):
        status = job.status
        yield element("h2", printable(f"Job {job.title}"))
        lines = [element("p", unbroken_words(line.text), class_=line.style) for line in job_state_lines(job)]
        if job.problem:  # its message is the first line
            lines.insert(1, remedy(data.names.render(job.problem.remedy)))
        yield from lines
        for line in status.lines:
            yield from (styled("p", detail) for detail in crontab_line_details(job, line))
        if status.has_output:
            command = f"leader job logs {name_argument(printable(job.displayed_name))}"
            yield element("p", "output of the last failure: ", element("code", command))
        days = displayed_days(data.trends, status.election)
        charts = duration_chart(job, data.run_notes.attempts), trend_chart(days, job.now_ms)
        yield element("div", *(element("section", chart) for chart in charts if chart), class_="charts")
        # `data.runs` is None if the run log cannot be read. The status still has the recent runs.
        runs = runs_of_job(status, data.run_notes, data.runs.runs if data.runs else ())
        listing = RunListing(data.view.node, job.now_ms, tuple(runs))
        yield table_section("Runs", logged_run_table(listing, data.annotations, data.names), "runs")
        if not job.is_untracked:  # otherwise no run is recorded, so the list cannot lack any
            yield element("p", job_listing_note(job.displayed_name, data.runs), class_="dim")
