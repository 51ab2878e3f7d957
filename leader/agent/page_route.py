"""The route of the web page.

The page only reads the run log: it merges the queued rows in memory, where `/v1/runs` writes them first. Its
summary of the day is computed on demand, at most once a minute.
"""

from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial

from leader.agent.supervisor import SupervisedFeature
from leader.base.sanitize import is_valid_name
from leader.base.steps import Steps
from leader.display.screen_data import CLUSTER_SECTIONS, JOB_SECTIONS, ScreenData
from leader.display.web.assets import POLICY
from leader.display.web.model import WebPageQuery
from leader.display.web.page import write_page
from leader.http_server.http import HttpRequest, HttpResponse, error_response, respond_in_slices
from leader.http_server.router import FeatureRoutes
from leader.jobs.run_log.service import RunLogService
from leader.model.job_names import JobNames
from leader.model.job_status import JobTrendReport

HEADERS = (("Content-Security-Policy", POLICY), ("X-Content-Type-Options", "nosniff"))
RUN_LOG_TIMEOUT_S = 2
"""A slow disk must not hide the verdict. Other TCP clients, such as Prometheus, wait meanwhile."""


def register_page_route(
    routes: FeatureRoutes,
    read_data: Callable[[Collection[str], str], Steps[ScreenData]],
    run_log: SupervisedFeature[RunLogService],
    job_names: Callable[[], JobNames],
) -> None:
    """Register the page. `read_data` collects the given sections for the named job, or for all jobs."""

    async def produce(request: HttpRequest, query: WebPageQuery) -> HttpResponse:
        # The log comes first, because the leadership must be read in the last step (rule R6).
        day, runs, job = None, None, job_names().resolve(query.job)
        if not job:
            day = await run_log.call_async(lambda log: log.summarizer.get(RUN_LOG_TIMEOUT_S), None)
        elif is_valid_name(job):
            runs = await run_log.call_async(lambda log: log.list_for_page(job, RUN_LOG_TIMEOUT_S), None)
        trends = JobTrendReport()
        if runs is not None:  # a hanging disk is waited for only once
            trends = await run_log.call_async(lambda log: log.trends(job), trends)

        def render() -> Steps[HttpResponse]:
            sections = (*JOB_SECTIONS, "history", "run_notes") if job else (*JOB_SECTIONS, *CLUSTER_SECTIONS)
            data = replace((yield from read_data(sections, job)), day=day, runs=runs, trends=trends.trends)
            body = write_page(data, query).encode()
            status = 404 if query.job and not data.jobs.jobs else 200
            return HttpResponse(status, body, HEADERS, content_type="text/html; charset=utf-8")

        return await respond_in_slices(request, render())

    def page(request: HttpRequest) -> HttpResponse:
        try:
            query = WebPageQuery.parse(request.query)
        except ValueError as error:
            return error_response(400, str(error))
        return HttpResponse(200, produce=partial(produce, request, query), outlasts_eof=True)

    routes.get("/", page)
