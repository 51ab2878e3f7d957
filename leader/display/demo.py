"""The result table and live display of `leader demo`, built from plain values without I/O."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from rich.console import Group
from rich.table import Table as RichTable
from rich.text import Text

from leader.base.immutable import immutable
from leader.base.sanitize import printable
from leader.display import formatting
from leader.display.formatting import short_duration
from leader.display.table import EMPTY_VALUE, TableColumn, TableData

COLOURS = ("cyan", "magenta", "yellow")
GOOD, BAD = "bold green", "bold red"
BAR_WIDTH = 20
MAX_SHOWN_EVENTS = 5
COUNT_TITLES = ("RUNS DUE", "RAN ONCE", "WAITING", "LOST", "TWICE")
GUARD_NOTE = "These jobs use leader-once. Under cron, `leader is-leader &&` works as well."


@immutable
class DemoResultRow:
    """One row of the demo's result table: a measurement, its limit and whether the check passed."""

    label: str
    measured: str
    allowed: str
    passed: bool


@immutable
class DemoNodeRow:
    """One node's row in the demo's live display.

    `role` is empty while the node is down. `remaining_ms` is its remaining lease, or 0 if it does not lead.
    """

    name: str
    role: str
    term: int
    remaining_ms: int


@immutable
class DemoTick:
    """One scheduled run: the nodes that ran it, and whether a call is still active."""

    nodes: Sequence[str]
    has_active_call: bool = False


class DemoRunTotals(NamedTuple):
    """The number of scheduled runs, in total and by outcome, in the order of `COUNT_TITLES`."""

    due: int
    ran_once: int
    waiting: int
    lost: int
    ran_twice: int


@immutable
class DemoRedisServerState:
    """A Redis server's state in the demo's display: any simulated fault and the leader lease it stores."""

    name: str
    state: str
    record: str


@immutable
class DemoDisplayFrame:
    """The data for one frame of the demo's live display. `recent` has the latest scheduled runs."""

    headline: str
    lease_ms: int
    nodes: Sequence[DemoNodeRow]
    instances: Sequence[DemoRedisServerState]
    totals: DemoRunTotals
    recent: Sequence[DemoTick]
    chapter: str
    events: Sequence[str]


def result_table(lines: Iterable[DemoResultRow]) -> TableData:
    """Build the final table of measurements and their limits."""
    table = TableData(
        TableColumn("MEASURED", min_width=20),
        TableColumn("TOOK"),
        TableColumn("ALLOWED"),
        TableColumn("RESULT"),
    )
    for line in lines:
        table.add_row(
            formatting.cell(line.label),
            formatting.cell(line.measured),
            formatting.cell(line.allowed),
            formatting.cell("ok" if line.passed else "failed", GOOD if line.passed else BAD),
        )
    return table


def totals_table(totals: DemoRunTotals) -> TableData:
    """Build the final table of the scheduled runs."""
    return TableData(*map(TableColumn, COUNT_TITLES), rows=[tuple(formatting.cell(str(n)) for n in totals)])


def render_frame(view: DemoDisplayFrame) -> Group:
    """Render one frame of the live display."""
    return Group(
        cell(view.headline, "bold"),
        Text(""),
        _node_table(view),
        Text(""),
        _instance_table(view),
        Text(""),
        _live_totals_table(view),
        Text("A run is due every second. 1 to 3: the node that ran it; ~ waiting; x lost", style="dim"),
        Text(GUARD_NOTE, style="dim"),
        Text(""),
        Text.assemble(("NOW      ", "bold"), view.chapter),
        *(_event(event) for event in view.events[-MAX_SHOWN_EVENTS:]),
    )


def _node_table(view: DemoDisplayFrame) -> RichTable:
    table = borderless_table("NODE", "ROLE", "TERM", "LEASE LEFT", "")
    for number, node in enumerate(view.nodes):
        leads = node.remaining_ms > 0
        table.add_row(
            cell(node.name, COLOURS[number % len(COLOURS)]),
            cell(*_role(node)),
            cell(str(node.term) if leads else ""),
            cell(short_duration(node.remaining_ms) if leads else ""),
            _bar(node.remaining_ms, view.lease_ms),
        )
    return table


def _role(node: DemoNodeRow) -> tuple[str, str]:
    if not node.role:
        return "down", BAD
    return ("leads", GOOD) if node.remaining_ms > 0 else (node.role, "")


def _bar(remaining_ms: int, lease_ms: int) -> Text:
    """Draw the remaining fraction of the lease."""
    full = min(BAR_WIDTH, remaining_ms * BAR_WIDTH // lease_ms)
    return Text("#" * full + " " * (BAR_WIDTH - full), style="green")


def _instance_table(view: DemoDisplayFrame) -> RichTable:
    """Build a table with one column per Redis server."""
    table = borderless_table("REDIS SERVER", *(instance.name for instance in view.instances))
    states = (cell(instance.state, "green" if instance.state == "up" else BAD) for instance in view.instances)
    table.add_row(cell("STATE", "bold"), *states)
    table.add_row(cell("VOTES FOR", "bold"), *(cell(instance.record) for instance in view.instances))
    return table


def _live_totals_table(view: DemoDisplayFrame) -> RichTable:
    table = borderless_table(*COUNT_TITLES, "LATEST RUNS")
    names = [node.name for node in view.nodes]
    marks = Text.assemble(*(_tick_mark(tick, names) for tick in view.recent))
    table.add_row(*(cell(str(count)) for count in view.totals), marks)
    return table


def _tick_mark(tick: DemoTick, names: Sequence[str]) -> tuple[str, str]:
    """Return the character and the style of one scheduled run."""
    if not tick.nodes:
        return ("~", "dim") if tick.has_active_call else ("x", "red")
    if len(tick.nodes) > 1:
        return "!", BAD
    number = names.index(tick.nodes[0])
    return str(number + 1), COLOURS[number % len(COLOURS)]


def _event(text: str) -> Text:
    """Render an event on one line, truncated to the terminal's width."""
    return Text(printable(text), style="dim", no_wrap=True, overflow="ellipsis")


def cell(text: str, style: str = "") -> Text:
    """Create a Rich table cell without interpreting markup; empty text is shown as `-`."""
    return Text(printable(text) or EMPTY_VALUE, style=style)


def borderless_table(*titles: str) -> RichTable:
    """Create an empty borderless table in which only the last column wraps."""
    table = RichTable(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    for title in titles[:-1]:
        table.add_column(title, no_wrap=True)
    table.add_column(titles[-1], overflow="fold")
    return table
