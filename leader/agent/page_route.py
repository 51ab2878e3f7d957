"""The route of the web page."""

from collections.abc import Callable

from leader.base.steps import Steps
from leader.server.http import HttpRequest, HttpResponse, error_response, sliced
from leader.server.router import FeatureRoutes
from leader.tui.web.assets import POLICY
from leader.tui.web.model import WebPageData, WebPageQuery
from leader.tui.web.page import write_page

HEADERS = (("Content-Security-Policy", POLICY), ("X-Content-Type-Options", "nosniff"))


def register_page_route(routes: FeatureRoutes, read_data: Callable[[str], Steps[WebPageData]]) -> None:
    """Register the page. `read_data` collects the data for the named job, or for the overview if it is ""."""

    def render(query: WebPageQuery) -> Steps[HttpResponse]:
        data = yield from read_data(query.job)
        body = write_page(data, query).encode()
        status = 404 if query.job and not data.jobs.jobs else 200
        return HttpResponse(status, body, HEADERS, content_type="text/html; charset=utf-8")

    def page(request: HttpRequest) -> HttpResponse:
        try:
            query = WebPageQuery.parse(request.query)
        except ValueError as error:
            return error_response(400, str(error))
        return sliced(request, lambda: render(query))

    routes.get("/", page)
