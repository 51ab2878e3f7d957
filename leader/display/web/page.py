"""The web page's document: the verdict and who leads, followed by the overview or by one job."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from leader.base.plurals import MAX_LISTED_NAMES
from leader.base.sentence import Mention, Part, Sentence, parts_of
from leader.display.formatting import NOTE_STYLE, cell
from leader.display.jobs import cluster_warnings
from leader.display.local_time import local_time
from leader.display.screen_data import ScreenData
from leader.display.verdict import SEVERITY_COLOURS, VerdictMessage, verdict_messages
from leader.display.web.assets import ASSETS_VERSION, SCRIPT, STYLE
from leader.display.web.cluster_tiles import cluster_tiles
from leader.display.web.job_page import job_page
from leader.display.web.markup import Html, element, join, remedy, start_tag, styled, unbroken_words
from leader.display.web.model import DEFAULT_REFRESH_S, WebPageQuery
from leader.display.web.overview import overview, search_form
from leader.problems.model import Problem
from leader.problems.verdict import Verdict


def write_page(data: ScreenData, query: WebPageQuery) -> str:
    """Render the complete HTML page."""
    title = f"{data.severity.name} - leader: {data.view.cluster}" + (
        f", job {data.annotations.shown_name(query.job)}" if query.job else ""
    )
    warnings = cluster_warnings(data.jobs, (), data.names)
    header = element(
        "header",
        styled("h1", cell(data.headline)),
        cluster_tiles(data.view, data.history),
        *(_problem(message, data, query) for message in _messages(data, query)),
        *(styled("p", warning) for warning in warnings),
        styled("p", cell(data.reminders, NOTE_STYLE)) if data.reminders else "",
        _refresh_line(data, query),
        id="summary",
        class_=SEVERITY_COLOURS[data.severity],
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


def _messages(data: ScreenData, query: WebPageQuery) -> list[VerdictMessage]:
    """Return the problems for the top box. A job's page has only those that can explain any job's state."""
    if not query.job:
        return verdict_messages(data)
    of_cluster = tuple(problem for problem in data.report.problems if not problem.job)
    messages = verdict_messages(Verdict(data.view, replace(data.report, problems=of_cluster)))
    return [each for each in messages if each.problem and each.problem.properties.is_in_job_list]


def _problem(message: VerdictMessage, data: ScreenData, query: WebPageQuery) -> Html:
    """Describe a problem and its remedy, in a box of its severity's colour."""
    if message.problem is None:
        return element("p", message.text, class_="more dim")
    text = message.terminal_text(data.view)
    return element(
        "section",
        element("p", _with_links(message.problem, text, data, query), class_=message.style),
        *(element("p", data.names.render(detail)) for detail in message.details),
        remedy(data.names.render(message.remedy)),
        class_=f"problem {SEVERITY_COLOURS[message.severity]}",
    )


def _with_links(problem: Problem, text: str, data: ScreenData, query: WebPageQuery) -> str:
    """Link a problem to its jobs: where its sentence names them, or else after it."""
    jobs = {Mention("job", data.annotations.shown_name(job)): job for job in _affected_jobs(problem, data)}

    def words(part: Part) -> str:
        if isinstance(part, Mention) and part in jobs:
            # The link has the exact name, so that a bookmark outlasts changes to other lines.
            return element("a", cell(part.text).text, href=query.job_url(jobs[part]))
        return Sentence(part)

    appended = list(jobs)[:MAX_LISTED_NAMES] if set(parts_of(text)).isdisjoint(jobs) else []
    return join(map(words, [*parts_of(text), *(*(" → ", job) for job in appended)]))


def _affected_jobs(problem: Problem, data: ScreenData) -> Sequence[str]:
    """Return the jobs that a problem names, or else those at its crontab line."""
    if problem.job:
        return [problem.job]
    if problem.jobs or not problem.location:  # a problem of a node or a server has neither
        return problem.jobs
    lines = ((job.job, f"{line.file}:{line.number}") for job in data.jobs.jobs for line in job.lines)
    return [job for job, location in lines if location == problem.location]


def _head(title: str, query: WebPageQuery) -> Iterator[Html]:
    yield start_tag("meta", charset="utf-8")
    yield start_tag("meta", name="viewport", content="width=device-width")
    yield styled("title", cell(title))
    yield element("style", Html(STYLE))
    if query.every:
        yield element("noscript", start_tag("meta", http_equiv="refresh", content=query.every))


def _refresh_line(data: ScreenData, query: WebPageQuery) -> Html:
    """Return the time of the data, with a link that turns refreshing off or on."""
    origin = cell(f"as of {local_time(data.report.now_ms)} on {data.names.node(data.view.node)}").text
    label, every = ("stop refreshing", 0) if query.every else ("refresh automatically", DEFAULT_REFRESH_S)
    return element(
        "p",
        unbroken_words(f"{origin}; "),
        element("a", label, href=replace(query, every=every).url),
        class_="dim",
    )
