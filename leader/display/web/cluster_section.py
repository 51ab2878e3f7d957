"""The lower part of the web page's overview: the safeguards, nodes, Redis servers and elections."""

from collections.abc import Iterator
from dataclasses import replace

from leader.base.plurals import format_count
from leader.base.snapshot import ClusterStatusView
from leader.display.formatting import cell, format_age, short_version
from leader.display.history import incident_table, leadership_table
from leader.display.nodes import describe_nodes, most_relevant, unlisted_stopped_count
from leader.display.safeguards import safeguard_table
from leader.display.screen_data import ScreenData
from leader.display.short_names import ShortNames
from leader.display.status import cluster_notes, election_table, headline, instance_table, vitals_cells
from leader.display.table import TableColumn, TableData
from leader.display.web.markup import Html, element, styled, table_section
from leader.problems.safeguards import SafeguardReport, SafeguardState

MAX_NODE_ROWS = 20
MAX_HISTORY_ROWS = 20
"""The limit on leaderships and on incidents, equal to the default of `leader history`."""


def cluster_section(data: ScreenData) -> Iterator[Html]:
    """Render the safeguards and the tables of the cluster."""
    view, history = data.view, data.history.filtered("", MAX_HISTORY_ROWS)
    if data.safeguards:
        # The verdict explains a lost majority, so the safeguards do not repeat it.
        yield from _safeguard_section(data.safeguards, data.names, explain_unknown=view.tolerates >= 0)
    yield from _node_section(view)
    yield from (styled("p", note) for note in cluster_notes(view))
    tables = {
        "Redis servers": instance_table(view),
        "Elections": election_table(view),
        "Leaderships": leadership_table(history.leaderships, view),
        "Incidents": incident_table(history.incidents),
    }
    yield from (table_section(title, table) for title, table in tables.items())
    yield element("p", headline(view).text, class_="dim footer")


def _node_section(view: ClusterStatusView) -> Iterator[Html]:
    titles = "NODE", "STATE", "LAST SEEN", "VERSION", "LOAD", "MEMORY", "DISK FREE"
    table = TableData(*map(TableColumn, titles), TableColumn("REASON", is_note=True))
    nodes = describe_nodes(view)
    for node in most_relevant(nodes, MAX_NODE_ROWS):
        table.add_row(
            node.name_cell(),
            node.label(),
            cell(format_age(node.seen_ms_ago)),
            cell(short_version(node.entry.version, view.version) if node.entry else ""),
            *vitals_cells(node.live_entry.vitals if node.live_entry else None),
            node.reason_cell(),
        )
    yield table_section("Nodes", table)
    if more := len(nodes) - len(table.rows) + unlisted_stopped_count(view):
        yield element(
            "p", f"and {format_count(more, 'more node')}: ", element("code", "leader top"), class_="dim"
        )


def _safeguard_section(
    report: SafeguardReport, names: ShortNames, *, explain_unknown: bool
) -> Iterator[Html]:
    """Render a table of the safeguards whose state needs a reason, and name the others.

    Those that are on need no reason, and share a line: "on: A, B". So do the unknown ones, unless
    `explain_unknown` is set.
    """
    only_named = (SafeguardState.ON,) if explain_unknown else (SafeguardState.UNKNOWN, SafeguardState.ON)
    explained = tuple(safeguard for safeguard in report.safeguards if safeguard.state not in only_named)
    table_data = safeguard_table(replace(report, safeguards=explained), names)
    # A table without rows renders as nothing, but the lines below still need the heading.
    heading = "Safeguards against lost runs"
    yield table_section(heading, table_data) or element("h2", heading)
    for state in only_named:
        if titles := [safeguard.title for safeguard in report.with_state(state)]:
            text, style = ("on", "green") if state is SafeguardState.ON else ("not known to work", "dim")
            label = element("span", text, class_=style)
            yield element("p", label, f": {', '.join(titles)}")
