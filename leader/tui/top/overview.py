"""The first screen of `leader top`, which shows whether the cluster is healthy and where it is not.

These are pure functions from the read model to lines. Each block lists its worst rows first.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from itertools import zip_longest
from typing import TypeVar

from rich.cells import cell_len, set_cell_size
from rich.text import Text

from leader.base.clock import utc_iso
from leader.base.immutable import immutable
from leader.base.sanitize import printable
from leader.base.snapshot import ClusterStatusView, LeadershipHistoryView
from leader.problems.safeguards import SafeguardReport, SafeguardState
from leader.problems.verdict import NagiosCheckSeverity, Verdict
from leader.tui.job_list import JobStatusPresenter
from leader.tui.safeguards import STATE_STYLES, brief_safeguard_lines, summarize_states
from leader.tui.table import StyledText, TableColumn, TableData, TableRow
from leader.tui.terminal import truncate
from leader.tui.top import rows
from leader.tui.top.lines import ScreenLine, line_width, table_lines, wrap
from leader.tui.top.past import build_timeline
from leader.tui.verdict import REMINDER_STYLE, VerdictMessage, verdict_messages

BADGES = {
    NagiosCheckSeverity.OK: ("    OK    ", "bold black on green"),
    NagiosCheckSeverity.WARNING: (" WARNING  ", rows.WARNING_STYLE),
    NagiosCheckSeverity.CRITICAL: (" CRITICAL ", "bold white on red"),
    NagiosCheckSeverity.UNKNOWN: (" UNKNOWN  ", "bold reverse"),
}
HEADING_HEIGHT_DIVISOR = 7
"""The heading may use one in this many screen lines to list problems, and any that the blocks leave."""
MIN_WIDTH_FOR_CLUSTER = 80
"""On narrower screens the heading omits the cluster name."""
MIN_HEIGHT_FOR_SPACING = 30
MIN_HEIGHT_FOR_SAFEGUARDS = 12
MIN_TIMELINE_HEIGHT = 3
"""The timeline gets more lines than this only if the other blocks do not need them."""
GAP = 3
RULE = "─"
MIN_BLOCK_HEIGHT = 2
"""A block is omitted unless its title and one row fit."""
Item = TypeVar("Item")


@immutable
class DashboardOverviewData:
    """The data shown on the dashboard's overview: cluster status, history, jobs and the verdict.

    `offline_message` is set while the agent is unreachable.
    """

    agent: ClusterStatusView
    history: LeadershipHistoryView
    jobs: Sequence[JobStatusPresenter]
    verdict: Verdict
    wall_ms: int
    offline_message: str = ""
    safeguards: SafeguardReport | None = None


@immutable
class DashboardOverviewBlock:
    """A titled section of the dashboard's overview, such as the jobs or the nodes.

    It has `count` rows; `head(n)` returns a table of the first n.
    """

    key: int
    title: str
    count: int
    head: Callable[[int], TableData]
    note: str = ""

    @property
    def height(self) -> int:
        """The number of lines needed for the title and all rows."""
        return 1 + self.count

    def lines(self, height: int, width: int, selected: int) -> list[ScreenLine]:
        """Render the section's title and as many rows as fit in `height` lines.

        The title shows the number of hidden rows. It is highlighted if `selected` is this section's key.
        """
        rows, shown = self._rows(height - 1, width)
        name, key = self.title, f" press {self.key}"
        width -= len(key)
        counted = f"{self.count - shown} more" if shown < self.count else "" if self.count else "none yet"
        note = truncate("  ".join(filter(None, (counted, self.note))), max(1, width - len(name) - 3))
        rule = RULE * (width - len(name) - cell_len(note) - 2 - bool(note))
        title = (
            StyledText(name, "bold reverse" if self.key == selected else "bold"),
            StyledText(f"  {note} " if note else "  "),
            StyledText(rule + key, "dim"),
        )
        return [title, *rows]

    def _rows(self, height: int, width: int) -> tuple[list[ScreenLine], int]:
        """Render the section's rows; return the screen lines and the number of rows they show.

        If there are more rows than `height`, short rows are placed side by side.
        """
        if self.count <= height:
            return table_lines(self.head(self.count), width, height - self.count), self.count
        lines = table_lines(self.head(height), width)
        per_line = (width + GAP) // (max(map(line_width, lines), default=width) + GAP)
        if per_line < 2:  # noqa: PLR2004 - no room for a second column
            return lines, len(lines)
        column_width = (width + GAP) // per_line - GAP
        lines = table_lines(self.head(min(self.count, height * per_line)), column_width)
        columns = [lines[start : start + height] for start in range(0, len(lines), height)]
        return [_join(row, column_width) for row in zip_longest(*columns, fillvalue=())], len(lines)


def render_overview(data: DashboardOverviewData, size: tuple[int, int], selected: int) -> list[ScreenLine]:
    """Render the dashboard's overview at `size` (width, height), highlighting the selected section."""
    width, height = size
    blocks = _blocks(data)
    spacing: list[ScreenLine] = [()] if height >= MIN_HEIGHT_FOR_SPACING else []
    spare = height - len(spacing) - sum(_requested_heights(blocks))
    share = max(1, height // HEADING_HEIGHT_DIVISOR)
    reminders = (
        [(StyledText(truncate(data.verdict.reminders, width), REMINDER_STYLE),)]
        if data.verdict.reminders
        else []
    )
    heading = [*_heading(data, width, max(share, spare - bool(data.safeguards) - len(reminders))), *reminders]
    if data.safeguards and not data.verdict.is_pending and height >= MIN_HEIGHT_FOR_SAFEGUARDS:
        heading += _safeguards(data.safeguards, width, max(share, spare - len(heading)))
    heading += spacing
    return [*heading, *_stack(blocks, height - len(heading), width, selected)]


def _blocks(data: DashboardOverviewData) -> list[DashboardOverviewBlock]:
    """Build the sections of the dashboard's overview from top to bottom, ending with the timeline."""
    agent, history = data.agent, data.history
    leaders = rows.LeadershipSummary.from_views(agent, history, data.wall_ms)
    today = utc_iso(data.wall_ms)
    jobs = _block(5, "JOBS", rows.JOB_COLUMNS, data.jobs, None, rows.job_row)
    elections = _block(
        1,
        "ELECTIONS",
        rows.ELECTION_COLUMNS,
        agent.elections,
        partial(rows.election_rank, agent),
        partial(rows.election_row, agent, leaders),
    )
    nodes = _block(
        2,
        "NODES",
        rows.NODE_COLUMNS,
        agent.nodes,
        partial(rows.node_rank, agent, leaders),
        partial(rows.node_row, agent, leaders),
    )
    servers = _block(
        3,
        "REDIS SERVERS",
        rows.SERVER_COLUMNS,
        agent.instances,
        rows.is_server_healthy,
        rows.server_row,
        agent.verdict if agent.tolerates >= 0 else "no majority",
    )
    timeline = _block(
        4,
        "RECENT EVENTS",
        rows.TIMELINE_COLUMNS,
        build_timeline(history, agent.jobs),
        None,
        partial(rows.timeline_row, today),
    )
    return [elections, jobs, nodes, servers, timeline]


def _block(  # noqa: PLR0913, PLR0917 - one argument per property of a block
    key: int,
    title: str,
    columns: Sequence[TableColumn],
    items: Sequence[Item],
    rank: Callable[[Item], int] | None,
    row: Callable[[Item], TableRow],
    note: str = "",
) -> DashboardOverviewBlock:
    """Build a section of the dashboard's overview, with one table row per item.

    `row` converts an item to a row, and `rank` is an optional sort key function. `key` is the number key
    that opens the section's detail pane. `note` appears beside the title.
    """
    in_order = items if rank is None else sorted(items, key=rank)

    def first(number: int) -> TableData:
        table = TableData(*columns)
        for item in in_order[:number]:
            table.add_row(*row(item))
        return table

    return DashboardOverviewBlock(key, title, len(items), first, printable(note))


def _heading(data: DashboardOverviewData, width: int, max_lines: int) -> list[ScreenLine]:
    """Render the overview's heading, which summarizes the cluster's health in at most `max_lines` lines.

    The node name and the current time appear in the top right corner.
    """
    agent = data.agent
    # The ages of the problems advance between two responses.
    messages = _messages(replace(data.verdict, report=replace(data.verdict.report, now_ms=data.wall_ms)))
    if data.offline_message:
        messages = [VerdictMessage(NagiosCheckSeverity.CRITICAL, printable(data.offline_message))]
    origin = truncate(
        printable(f"{agent.cluster}  {agent.node}" if width >= MIN_WIDTH_FOR_CLUSTER else agent.node),
        width // 4,
    )
    corner = f"  {origin}  {utc_iso(data.wall_ms)[11:19]}"
    lines: list[ScreenLine] = []
    for index, (severity, message, *_) in enumerate(messages):
        badge, style = BADGES[severity]
        available = max(1, width - len(badge) - 1)
        first_width = available if lines else max(1, available - cell_len(corner))
        more = f"; {len(messages) - index - 1} more" if index + 1 < len(messages) else ""
        first, *rest = wrap(message, first_width)
        parts = [first, *(wrap(message.removeprefix(first).lstrip(), available) if rest else ())]
        if len(lines) + len(parts) + bool(more) > max_lines:
            left = max_lines - len(lines)
            last, last_width = " ".join(parts[left - 1 :]), available if left > 1 and rest else first_width
            parts = [*parts[: left - 1], truncate(last, max(1, last_width - len(more))) + more]
        for number, part in enumerate(parts):
            mark = StyledText(badge, style) if number == 0 else StyledText(" " * len(badge))
            text = set_cell_size(part, available) if lines else set_cell_size(part, first_width) + corner
            lines.append((mark, StyledText(f" {text}")))
        if len(lines) >= max_lines:
            break
    return lines


def _safeguards(report: SafeguardReport, width: int, max_lines: int) -> list[ScreenLine]:
    """Render the safeguards with their reasons, or only their states if that exceeds `max_lines`."""
    lines: list[ScreenLine] = [
        (StyledText(part, line.style),)
        for line in brief_safeguard_lines(report)
        for part in wrap(line.text, width)
    ]
    if len(lines) <= max_lines:
        return lines
    key = "  press g"
    states = SafeguardState.OFF, SafeguardState.UNKNOWN, SafeguardState.ON
    summary = truncate(summarize_states(report, states), max(1, width - len(key)))
    style = STATE_STYLES[SafeguardState.OFF] if report.with_state(SafeguardState.OFF) else ""
    return [(StyledText(summary, style), StyledText(key, "dim"))]


def _messages(verdict: Verdict) -> list[VerdictMessage]:
    """Return all problems, since the screen decides how many fit; or else the summary."""
    return verdict_messages(verdict, max_per_kind=None) or [VerdictMessage(verdict.severity, verdict.summary)]


def verdict_text(verdict: Verdict) -> Text:
    """Return the verdict for the heading of a pane: the worst problem, and any reminders."""
    worst, *others = verdict_messages(verdict, max_per_kind=1) or _messages(verdict)
    more = f"; {len(verdict.folded_problems) - 1} more" if others else ""
    reminders = (f"; {verdict.reminders}", REMINDER_STYLE) if verdict.reminders else ""
    return Text.assemble(BADGES[worst.severity], f" {worst.text}{more}", reminders)


# Layout.


def _requested_heights(blocks: Sequence[DashboardOverviewBlock]) -> list[int]:
    *upper, timeline = blocks
    return [*(block.height for block in upper), min(timeline.height, MIN_TIMELINE_HEIGHT)]


def _stack(
    blocks: Sequence[DashboardOverviewBlock], height: int, width: int, selected: int
) -> list[ScreenLine]:
    """Lay out the overview's sections vertically within `height` lines.

    Extra space is used to wrap long rows and show more recent events. If enough space remains, blank lines
    separate the sections.
    """
    shares = fair_shares(_requested_heights(blocks)[: max(0, height // MIN_BLOCK_HEIGHT)], height)
    spare, sections = height - sum(shares), []
    for block, share in zip(blocks, shares, strict=False):
        sections.append(block.lines(share + spare, width, selected))
        spare -= len(sections[-1]) - share
    gap: list[ScreenLine] = [()] if spare >= len(sections) - 1 else []
    return [line for section in sections for line in (*gap, *section)][len(gap) :]


def fair_shares(requested: Sequence[int], available: int) -> list[int]:
    """Divide space with max-min fairness: grant small requests in full and split the rest equally."""
    given = [0] * len(requested)
    smallest_first = sorted(range(len(requested)), key=lambda index: requested[index])
    for served, index in enumerate(smallest_first):
        given[index] = min(requested[index], (available - sum(given)) // (len(requested) - served))
    return given


def _join(lines: Sequence[ScreenLine], width: int) -> ScreenLine:
    """Join lines side by side, padding each to `width`."""
    joined: list[StyledText] = []
    for line in lines:
        joined += [*line, StyledText(" " * (width - line_width(line) + GAP))]
    return tuple(joined[:-1])
