"""The route of the web page."""

import asyncio
from collections.abc import Awaitable, Callable

from leader.server.http import HttpRequest, HttpResponse, deferred, error_response
from leader.server.router import FeatureRoutes
from leader.tui.web.assets import POLICY
from leader.tui.web.model import WebPageData, WebPageQuery
from leader.tui.web.page import write_page

HEADERS = (("Content-Security-Policy", POLICY), ("X-Content-Type-Options", "nosniff"))


def register_page_route(routes: FeatureRoutes, read_data: Callable[[str], Awaitable[WebPageData]]) -> None:
    """Register the page. `read_data` collects the data for the named job, or for the overview if it is ""."""
    lock = asyncio.Lock()

    async def render(query: WebPageQuery) -> HttpResponse:
        # Otherwise the steps of concurrent requests would add up in one iteration of the event loop.
        async with lock:
            data = await read_data(query.job)
            await asyncio.sleep(0)
            body = write_page(data, query).encode()
        status = 404 if query.job and not data.jobs.jobs else 200
        return HttpResponse(status, body, HEADERS, content_type="text/html; charset=utf-8")

    def page(request: HttpRequest) -> HttpResponse:
        try:
            query = WebPageQuery.parse(request.query)
        except ValueError as error:
            return error_response(400, str(error))
        return deferred(lambda: render(query))

    routes.get("/", page)
