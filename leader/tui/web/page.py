"""The web page's document: the verdict of `leader health`, followed by the overview or by one job."""

from collections.abc import Iterator
from dataclasses import replace

from leader.tui.formatting import cell
from leader.tui.jobs import cluster_warnings
from leader.tui.local_time import local_time
from leader.tui.verdict import REMINDER_STYLE, SEVERITY_COLOURS, verdict_sentences
from leader.tui.web.assets import ASSETS_VERSION, SCRIPT, STYLE
from leader.tui.web.job_page import job_page
from leader.tui.web.markup import Html, element, join, start_tag, styled, unbroken_words
from leader.tui.web.model import DEFAULT_REFRESH_S, WebPageData, WebPageQuery
from leader.tui.web.overview import overview, search_form


def write_page(data: WebPageData, query: WebPageQuery) -> str:
    """Render the complete HTML page."""
    verdict = data.verdict
    title = f"{verdict.severity.name} - leader: {data.view.cluster}" + (
        f", job {query.job}" if query.job else ""
    )
    # A job's page leaves out the problems of other jobs, which would fill a phone's screen.
    messages = [] if query.job else verdict_sentences(verdict, is_terminal=True)
    warnings = cluster_warnings(data.jobs, verdict.problems if query.job else ())
    header = element(
        "header",
        styled("h1", cell(verdict.headline)),
        *(element("p", message) for message in messages),
        *(styled("p", warning) for warning in warnings),
        styled("p", cell(verdict.reminders, REMINDER_STYLE)) if verdict.reminders else "",
        _refresh_line(data, query),
        id="summary",
        class_=SEVERITY_COLOURS[verdict.severity],
    )
    body = element(
        "body",
        element("p", id="stale", role="status"),
        header,
        search_form(data, query),
        element("main", *(job_page if query.job else overview)(data, query), id="details"),
        element("script", Html(SCRIPT)) if query.every else "",
        data_every=query.every,
        data_assets=ASSETS_VERSION,
    )
    return join(
        [Html("<!doctype html>"), element("html", element("head", *_head(title, query)), body, lang="en")]
    )


def _head(title: str, query: WebPageQuery) -> Iterator[Html]:
    yield start_tag("meta", charset="utf-8")
    yield start_tag("meta", name="viewport", content="width=device-width")
    yield styled("title", cell(title))
    yield element("style", Html(STYLE))
    if query.every:
        yield element("noscript", start_tag("meta", http_equiv="refresh", content=query.every))


def _refresh_line(data: WebPageData, query: WebPageQuery) -> Html:
    """Return the time of the data, with a link that turns refreshing off or on."""
    origin = cell(f"as of {local_time(data.problems.now_ms)} on {data.view.node}").text
    label, every = ("stop refreshing", 0) if query.every else ("refresh automatically", DEFAULT_REFRESH_S)
    return element(
        "p",
        unbroken_words(f"{origin}; "),
        element("a", label, href=replace(query, every=every).url),
        class_="dim",
    )
