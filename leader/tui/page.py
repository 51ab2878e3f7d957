"""The HTML status page at `GET /`, with the verdict of `leader health`, the jobs and the cluster.

The page is self-contained: no scripts, and one stylesheet that the Content Security Policy allows by hash.
All external text passes through `_element`, which escapes it.
"""

from base64 import b64encode
from collections.abc import Iterator, Sequence
from hashlib import sha256

from leader.alerts.problems import ProblemReport
from leader.base.clock import utc_iso
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView
from leader.job_history.status import JobStatusReport
from leader.safeguards.model import SafeguardReport
from leader.tui.formatting import cell, short_duration
from leader.tui.history import incident_table, leadership_table
from leader.tui.job_list import (
    FAILURE_MARK,
    RUN_MARKS,
    RUN_MARKS_LEGEND,
    STATE_STYLES,
    JobStatusPresenter,
    summarize_jobs,
)
from leader.tui.jobs import cluster_warnings, job_notes
from leader.tui.safeguards import safeguard_table
from leader.tui.status import election_table, headline, instance_table, node_table, summary_lines
from leader.tui.table import EMPTY_VALUE, StyledText, TableData
from leader.tui.verdict import NagiosCheckSeverity, verdict

MAX_HISTORY_ROWS = 20
"""The limit on leaderships and on incidents, equal to the default of `leader history`."""
VERDICT_COLOURS = {
    NagiosCheckSeverity.OK: "green",
    NagiosCheckSeverity.WARNING: "yellow",
    NagiosCheckSeverity.CRITICAL: "red",
}
JOB_TITLES = ("Job", "Recent runs", "Result", "Last run", "Took", "Next run", "Schedule", "Election", "Line")
STYLE = """
:root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif }
body { margin: 0 auto; max-width: 75rem; padding: 1rem; overflow-wrap: anywhere }
header { border-left: .4rem solid; padding: .5rem 1rem; background: #8881 }
header p { color: CanvasText }
h1 { font-size: 1.25rem; margin: 0 }
span { display: inline-block; width: 1em; text-align: center }
h2 { font-size: 1rem; margin: 1.5rem 0 .25rem }
p { margin: .25rem 0; white-space: pre-wrap }
div { overflow-x: auto }
table { border-collapse: collapse; width: 100% }
th, td { padding: .25rem 1rem .25rem 0; text-align: left; vertical-align: top; white-space: nowrap }
tr { border-bottom: 1px solid #8886 }
td:last-child { min-width: 15rem; white-space: normal }
[aria-label=Jobs] td:is(:first-child, :last-child) { min-width: 10rem; white-space: normal }
th, .dim { font-weight: normal; color: light-dark(#555, #aaa) }
.bold { font-weight: bold }
.red { color: light-dark(#b00020, #ff8a80) }
.yellow { color: light-dark(#7a5200, #ffd54f) }
.green { color: light-dark(#1b6e20, #81c784) }
"""
POLICY = (
    f"default-src 'none'; style-src 'sha256-{b64encode(sha256(STYLE.encode()).digest()).decode()}'; "
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
)


def write_page(
    view: ClusterStatusView,
    history: LeadershipHistoryView,
    jobs: JobStatusReport,
    problems: ProblemReport,
    safeguards: SafeguardReport | None = None,
) -> str:
    """Render the complete HTML page."""
    state, sentences = verdict(view, problems)
    shown = history.filtered("", MAX_HISTORY_ROWS)
    tables = {
        "Elections": election_table(view),
        "Redis servers": instance_table(view),
        "Nodes": node_table(view),
        "Leaderships": leadership_table(shown.leaderships),
        "Incidents": incident_table(shown.incidents),
    }
    lines = [headline(view), *summary_lines(view)]
    return "".join(
        [
            '<!doctype html><html lang="en"><meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width">',
            _element("title", cell(f"{state.name} - leader: {view.cluster}")),
            f"<style>{STYLE}</style>",
            f'<header class="{VERDICT_COLOURS[state]}">',
            _element("h1", cell(f"{state.name}: cluster {view.cluster}")),
            *(_element("p", StyledText(sentence)) for sentence in sentences),
            *(_element("p", warning) for warning in cluster_warnings(jobs, ())),
            _element("p", cell(f"as of {utc_iso(problems.now_ms)} on {view.node}", "dim")),
            "</header>",
            *(_job_section(summarize_jobs(jobs, problems.problems)) if jobs.jobs else ()),
            *(_section("Safeguards", safeguard_table(safeguards)) if safeguards else ()),
            "<h2>Cluster</h2>",
            *(_element("p", line) for line in lines if isinstance(line, StyledText)),
            *(part for title, table in tables.items() if table.rows for part in _section(title, table)),
            "</html>",
        ]
    )


def _job_section(jobs: Sequence[JobStatusPresenter]) -> Iterator[str]:
    """Render the jobs section of the HTML status page, which never reveals their commands or output."""
    yield _table_start("Jobs", JOB_TITLES)
    marks = {state: _run_mark(state) for state in {state for job in jobs for state in job.status.recent}}
    for job in jobs:
        run = job.displayed_run
        cells = (
            job.result(),
            cell(job.describe_run()),
            cell(short_duration(run.duration_ms if run else None)),
            job.next_run(),
            *map(cell, (job.schedule, job.status.election, job.location)),
        )
        yield "<tr>" + _element("td", cell(job.status.job, "bold" if job.problem else ""))
        yield "<td>" + ("".join([marks[state] for state in reversed(job.status.recent)]) or "-") + "</td>"
        yield "".join([_element("td", value) for value in cells])
    yield "</table></div>"
    legend = StyledText(f"{RUN_MARKS_LEGEND}  (newest last)", "dim")
    yield from (_element("p", note) for note in (legend, *job_notes(jobs)))


def _run_mark(state: str) -> str:
    return _element("span", StyledText(RUN_MARKS.get(state, FAILURE_MARK), STATE_STYLES.get(state, "green")))


def _table_start(title: str, headers: Sequence[str]) -> str:
    """Return the opening HTML of a table with its title and column headers.

    A table wider than the page can be scrolled horizontally, including with the keyboard.
    """
    cells = "".join(f"<th>{header}</th>" for header in headers)
    return f'<h2>{title}</h2><div role="region" aria-label="{title}" tabindex="0"><table><tr>{cells}'


def _section(title: str, table: TableData) -> Iterator[str]:
    yield _table_start(title, [column.title.capitalize() for column in table.columns])
    for row in table.rows:
        yield "<tr>" + "".join([_element("td", cell) for cell in row])
    yield "</table></div>"


def _element(tag: str, cell: StyledText) -> str:
    """Render a cell as an HTML element with its text escaped."""
    text = cell.text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    has_style = cell.style and text != EMPTY_VALUE
    return f'<{tag} class="{cell.style}">{text}</{tag}>' if has_style else f"<{tag}>{text}</{tag}>"
