"""SVG bar charts of selected results, one bar per system, readable in light and dark themes.

Cases that were not measured are left out.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from html import escape

from tests.benchmarks.published import CRASH, HAND_OVER
from tests.benchmarks.rows import OWN, Row, number

WIDTH, LABELS, VALUES = 760, 250, 125
BAR, GAP, TITLE = 16, 6, 34


@dataclass(frozen=True, slots=True)
class Panel:
    """A bar chart of one figure in one case."""

    title: str
    part: str
    case: str
    figure: str = "p50"


PANELS = (
    Panel("Failover after a crash, 2 s lease, median", "failover", CRASH.format(2)),
    Panel("Failover after a crash, 10 s lease, median", "failover", CRASH.format(10)),
    Panel("Planned hand-over among 3 nodes, median", "failover", HAND_OVER.format(3)),
    Panel("Planned hand-over among 20 nodes, median", "failover", HAND_OVER.format(20)),
    Panel("Leadership check on the leader, median", "is_leader", "on the leader"),
    Panel("Leadership check on a follower, median", "is_leader", "on a follower"),
    Panel("Resident memory on each node", "footprint", "1 election, 3 instances", "RSS"),
    Panel("CPU time to start and supervise one job", "job_cost", "one running job", "CPU"),
    Panel("Memory of one running job", "job_cost", "one running job", "PSS"),
)


@dataclass(frozen=True, slots=True)
class Bar:
    """One system's bar; `own` marks the bar of `leader`."""

    label: str
    value: float
    unit: str
    own: bool


STYLE = """
text { font: 12px system-ui, sans-serif; fill: #24292f }
.title { font-weight: 600 }
.own { fill: #1a7f5a }
.peer { fill: #9aa4af }
@media (prefers-color-scheme: dark) { text { fill: #e6edf3 } .own { fill: #3fb98a } .peer { fill: #6e7781 } }
"""


def render_svg(rows: Sequence[Row]) -> str:
    """Render all panels as one SVG image."""
    parts, y = [], 0
    for panel in PANELS:
        if bars := bars_of(panel, rows):
            parts += panel_at(y, panel.title, bars)
            y += TITLE + len(bars) * (BAR + GAP)
    return "\n".join(
        [
            (
                f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{y + GAP}" '
                f'viewBox="0 0 {WIDTH} {y + GAP}" role="img">'
            ),
            f"<title>leader and its peers, measured</title><style>{STYLE}</style>",
            *parts,
            "</svg>\n",
        ]
    )


def bars_of(panel: Panel, rows: Iterable[Row]) -> list[Bar]:
    """Return a panel's bars in row order."""
    chosen = [row for row in rows if row.part == panel.part and row.case == panel.case]
    return [
        Bar(row.who.strip("`"), figure.value, figure.unit, row.who.startswith(OWN))
        for row in chosen
        for figure in row.figures
        if figure.name == panel.figure
    ]


def panel_at(y: int, title: str, bars: Sequence[Bar]) -> list[str]:
    """Render one panel as SVG lines, scaling the longest bar to the available width."""
    longest = max(bar.value for bar in bars) or 1
    lines = [f'<text class="title" x="0" y="{y + TITLE - 12}">{escape(title)}</text>']
    for index, bar in enumerate(bars):
        top = y + TITLE + index * (BAR + GAP)
        length = max(1.0, bar.value / longest * (WIDTH - LABELS - VALUES))
        lines += [
            f'<text x="{LABELS - 8}" y="{top + BAR - 4}" text-anchor="end">{escape(bar.label)}</text>',
            (
                f'<rect class="{"own" if bar.own else "peer"}" x="{LABELS}" y="{top}" width="{length:.1f}" '
                f'height="{BAR}" rx="2"/>'
            ),
            f'<text x="{LABELS + length + 6:.1f}" y="{top + BAR - 4}">{number(bar.value)} {bar.unit}</text>',
        ]
    return lines
