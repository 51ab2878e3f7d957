"""The HTML status page at `GET /`, with the tables of `leader status`, `jobs` and `history`.

The page is self-contained: no scripts, and one stylesheet that the Content Security Policy allows by hash.
All external text passes through `_element`, which escapes it.
"""

from base64 import b64encode
from collections.abc import Iterator
from hashlib import sha256

from leader.protocol.snapshot import AgentView, HistoryView
from leader.tui.history import incident_table, leadership_table
from leader.tui.status import election_table, headline, instance_table, job_table, node_table, summary_lines
from leader.tui.table import StyledText, TableData

MAX_HISTORY_ROWS = 20
"""The limit on leaderships and on incidents, equal to the default of `leader history`."""
STYLE = """
:root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif }
body { margin: 0 auto; max-width: 75rem; padding: 1rem; overflow-wrap: anywhere }
h1 { font-size: 1.25rem }
h2 { font-size: 1rem; margin: 1.5rem 0 .25rem }
p { margin: .25rem 0 }
div { overflow-x: auto }
table { border-collapse: collapse; width: 100% }
th, td { padding: .25rem 1rem .25rem 0; text-align: left; vertical-align: top; white-space: nowrap }
tr { border-bottom: 1px solid #8886 }
td:last-child { min-width: 15rem; white-space: normal }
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


def write_page(view: AgentView, history: HistoryView, at: str) -> str:
    """Render the complete HTML page, labelled with the timestamp `at`."""
    shown = history.filtered("", MAX_HISTORY_ROWS)
    tables = {
        "Elections": election_table(view),
        "Jobs": job_table(view.jobs),
        "Redis servers": instance_table(view),
        "Nodes": node_table(view),
        "Leaderships": leadership_table(shown.leaderships),
        "Incidents": incident_table(shown.incidents),
    }
    lines = [*summary_lines(view), StyledText(f"as of {at}", "dim")]
    return "".join(
        [
            '<!doctype html><html lang="en"><meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width">',
            _element("title", StyledText(f"leader: {view.cluster}")),
            f"<style>{STYLE}</style>",
            _element("h1", headline(view)),
            *(_element("p", line) for line in lines if isinstance(line, StyledText)),
            *(part for title, table in tables.items() if table.rows for part in _section(title, table)),
            "</html>",
        ]
    )


def _section(title: str, table: TableData) -> Iterator[str]:
    """Render a titled table that scrolls sideways when too wide, also by keyboard."""
    yield f'<h2>{title}</h2><div role="region" aria-label="{title}" tabindex="0"><table><tr>'
    yield "".join([_element("th", StyledText(column.title.capitalize())) for column in table.columns])
    for row in table.rows:
        yield "<tr>" + "".join([_element("td", cell) for cell in row])
    yield "</table></div>"


def _element(tag: str, cell: StyledText) -> str:
    """Render a cell as an HTML element with its text escaped."""
    text = cell.text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")
    return f'<{tag} class="{cell.style}">{text}</{tag}>' if cell.style else f"<{tag}>{text}</{tag}>"
