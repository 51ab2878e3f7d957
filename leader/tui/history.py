"""The output of `leader history`, as pure functions of the read model."""

from collections.abc import Iterable

from leader.protocol.snapshot import HistoryView, IncidentView, LeadershipView
from leader.tui.formatting import ago, brief, cell
from leader.tui.table import NOTHING, Cell, Column, Part, Table

CAUSE_STYLES = {
    "expired": "red",
    "quorum-lost": "red",
    "frozen": "red",
    "clock-jumped": "red",
    "unfit": "yellow",
    "paused": "yellow",
}


def page(history: HistoryView) -> list[Part]:
    """Build the table of leaderships, followed by the table of incidents if there are any."""
    incidents = (Cell(""), incident_table(history.incidents)) if history.incidents else ()
    return [leadership_table(history.leaderships), *incidents]


def leadership_table(leaderships: Iterable[LeadershipView]) -> Table:
    """Build a table with one row per leadership."""
    table = Table(
        Column("ELECTION", min_width=8),
        Column("NODE", min_width=8),
        Column("BEGAN", rank=2),
        Column("LASTED"),
        Column("ENDED BY"),
        Column("GAP", rank=1),
        Column("TERM", rank=3),
        Column("REASON", is_note=True),
    )
    for one in leaderships:
        ended = cell(one.cause, CAUSE_STYLES.get(one.cause, ""))
        table.add_row(
            cell(one.election),
            cell(one.node),
            cell(one.began),
            cell(brief(one.lasted_ms)),
            ended if one.ended else cell("still leads", "bold green"),
            cell(NOTHING if one.gap_ms is None else brief(one.gap_ms)),
            cell(str(one.term)),
            cell(one.reason),
        )
    return table


def incident_table(incidents: Iterable[IncidentView]) -> Table:
    """Build a table with one row per incident on this node."""
    table = Table(Column("INCIDENT"), Column("AT", rank=1), Column("AGO"), Column("WHAT", is_note=True))
    for one in incidents:
        table.add_row(cell(one.kind, "red"), cell(one.at), cell(ago(one.ms_ago)), cell(one.sentence))
    return table
