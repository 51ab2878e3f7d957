"""The route of the HTML status page."""

from collections.abc import Callable

from leader.server.http import HttpRequest, HttpResponse, error_response
from leader.server.router import FeatureRoutes
from leader.tui.page import POLICY

MAX_REFRESH_S = 3600


def register_page_route(routes: FeatureRoutes, render_page: Callable[[], str]) -> None:
    """Register the page, whose HTML `render_page` returns. `/?every=10` refreshes it every 10 seconds."""

    def page(request: HttpRequest) -> HttpResponse:
        headers = [("Content-Security-Policy", POLICY)]
        if query := request.query:
            name, _, every = query.partition("=")
            # Only a number may reach the Refresh header, which could otherwise redirect the browser.
            if name != "every" or not every.isdecimal() or not 0 < float(every) <= MAX_REFRESH_S:
                return error_response(
                    400, f"/?{query} is not a page: use /, or /?every=10 for one that reloads itself"
                )
            headers.append(("Refresh", every))
        return HttpResponse(
            200, render_page().encode(), tuple(headers), content_type="text/html; charset=utf-8"
        )

    routes.get("/", page)
