"""The first screen of `leader top`, which shows whether the cluster is healthy and where it is not.

These are pure functions from the read model to lines. Each block lists its worst rows first.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import zip_longest
from typing import TypeVar

from rich.cells import cell_len, set_cell_size

from leader.clock import utc_iso
from leader.protocol.snapshot import AgentView, HistoryView
from leader.sanitize import printable
from leader.tui.health import JudgedHealth, NagiosState, troubles
from leader.tui.table import Cell, Column, Row, Table
from leader.tui.top import rows
from leader.tui.top.lines import Line, line_width, table_lines, truncate, wrap
from leader.tui.top.past import happenings

BADGES = {
    NagiosState.OK: (" healthy  ", "bold black on green"),
    NagiosState.WARNING: (" WARNING  ", rows.LOOK),
    NagiosState.CRITICAL: (" CRITICAL ", "bold white on red"),
}
LINES_FOR_TROUBLE = 7
"""The heading may use one in this many screen lines to list problems."""
ROOMY = 80
"""On narrower screens the heading omits the cluster name."""
ROOMY_LINES = 30
SIDE_BY_SIDE = 120
"""The minimum screen width for two columns of blocks."""
GAP = 3
RULE = "─"
FEWEST = 2
"""A block is omitted unless its title and one row fit."""
Item = TypeVar("Item")


@dataclass(frozen=True, slots=True)
class Known:
    """The input of the overview: status, history, wall-clock time, and an error if the agent is offline."""

    agent: AgentView
    history: HistoryView
    wall_ms: int
    away: str = ""


@dataclass(frozen=True, slots=True)
class Block:
    """A titled section of the overview; `head(n)` builds a table of the first n of its `count` rows."""

    key: int
    title: str
    count: int
    first: Callable[[int], Table]
    note: str = ""

    @property
    def height(self) -> int:
        """The number of lines needed for the title and all rows."""
        return 1 + self.count

    def lines(self, height: int, width: int, chosen: int) -> list[Line]:
        """Return the title and the rows that fit; the title counts the omitted rows."""
        rows, shown = self._rows(height - 1, width)
        name = f"{self.key} {self.title}"
        counted = f"{self.count - shown} more" if shown < self.count else "" if self.count else "none yet"
        note = truncate("  ".join(filter(None, (counted, self.note))), max(1, width - len(name) - 2))
        rule = RULE * (width - len(name) - cell_len(note) - 2 - bool(note))
        title = (
            Cell(name, "bold reverse" if self.key == chosen else "bold"),
            Cell(f"  {note} " if note else "  "),
            Cell(rule, "dim"),
        )
        return [title, *rows]

    def _rows(self, height: int, width: int) -> tuple[list[Line], int]:
        """Return the lines and the number of rows shown, placing short rows side by side if necessary."""
        lines = table_lines(self.first(min(self.count, height)), width)
        beside = (width + GAP) // (max(map(line_width, lines), default=width) + GAP)
        if self.count <= height or beside < 2:  # noqa: PLR2004 - there is nothing to put beside
            return lines, len(lines)
        each = (width + GAP) // beside - GAP
        lines = table_lines(self.first(min(self.count, height * beside)), each)
        columns = [lines[start : start + height] for start in range(0, len(lines), height)]
        return [_joined(row, each) for row in zip_longest(*columns, fillvalue=())], len(lines)


def overview(known: Known, size: tuple[int, int], chosen: int) -> list[Line]:
    """Lay out the overview for a (width, height), highlighting the selected block's title."""
    width, height = size
    heading = _heading(known, width, max(1, height // LINES_FOR_TROUBLE))
    if height >= ROOMY_LINES:
        heading.append(())
    blocks, past = _blocks(known)
    return [*heading, *laid_out(blocks, past, (width, height - len(heading)), chosen)]


def _blocks(known: Known) -> tuple[list[list[Block]], Block]:
    """Return the two columns of upper blocks and the timeline block below them."""
    agent, history = known.agent, known.history
    reigns = rows.Reigns.of(agent, history, known.wall_ms)
    today = utc_iso(known.wall_ms)
    jobs = [job for job in agent.jobs if job.runs]
    elections = _block(
        1,
        "ELECTIONS",
        rows.ELECTION,
        agent.elections,
        partial(rows.election_rank, agent),
        partial(rows.election, agent, reigns),
    )
    nodes = _block(
        2,
        "NODES",
        rows.NODE,
        agent.nodes,
        partial(rows.node_rank, agent, reigns),
        partial(rows.node, agent, reigns),
    )
    servers = _block(3, "SERVERS", rows.SERVER, agent.instances, rows.votes_well, rows.server, agent.verdict)
    past = _block(4, "RECENT EVENTS", rows.PAST, happenings(history, jobs), None, partial(rows.past, today))
    return [
        [elections, _block(5, "JOBS", rows.JOB, jobs, rows.runs_well, rows.job)],
        [nodes, servers],
    ], past


def _block(  # noqa: PLR0913, PLR0917 - one argument per property of a block
    key: int,
    title: str,
    columns: Sequence[Column],
    things: Sequence[Item],
    rank: Callable[[Item], int] | None,
    row: Callable[[Item], Row],
    note: str = "",
) -> Block:
    """Build a block with one row per item, lowest rank first."""
    in_order = things if rank is None else sorted(things, key=rank)

    def first(number: int) -> Table:
        table = Table(*columns)
        for thing in in_order[:number]:
            table.add_row(*row(thing))
        return table

    return Block(key, title, len(things), first, printable(note))


def _heading(known: Known, width: int, most: int) -> list[Line]:
    """Summarize the cluster's health in at most `max_lines`, with node and time on the right."""
    agent = known.agent
    health = JudgedHealth(agent, agent.elections, agent.jobs, known.history.incidents)
    found = [(NagiosState.CRITICAL, known.away)] if known.away else troubles(health)
    who = truncate(printable(f"{agent.cluster}  {agent.node}" if width >= ROOMY else agent.node), width // 4)
    where = f"  {who}  {utc_iso(known.wall_ms)[11:19]}"
    lines: list[Line] = []
    for place, (severity, sentence) in enumerate(found or [(NagiosState.OK, agent.verdict)]):
        badge, style = BADGES[severity]
        room = max(1, width - len(badge) - 1 - (0 if lines else cell_len(where)))
        more = f"; {len(found) - place - 1} more" if place + 1 < len(found) else ""
        parts = wrap(printable(sentence), room)
        if len(lines) + len(parts) + bool(more) > most:
            left = most - len(lines)
            last = " ".join(parts[left - 1 :])
            parts = [*parts[: left - 1], truncate(last, max(1, room - len(more))) + more]
        for number, part in enumerate(parts):
            end = where if not lines else ""
            mark = Cell(badge, style) if number == 0 else Cell(" " * len(badge))
            lines.append((mark, Cell(" " + set_cell_size(part, room) + end)))
        if len(lines) >= most:
            break
    return lines


# Layout.


def laid_out(
    sides: Sequence[Sequence[Block]], below: Block, size: tuple[int, int], chosen: int
) -> list[Line]:
    """Arrange the blocks in columns on a wide screen, or in one stack on a narrow one."""
    width, height = size
    if width < SIDE_BY_SIDE:
        return _stacked([*(block for side in sides for block in side), below], height, width, chosen)
    room = height - min(below.height, height // 3)
    each = (width - GAP * (len(sides) - 1)) // len(sides)
    columns = [_stacked(side, room, each, chosen) for side in sides]
    upper = [_joined(lines, each) for lines in zip_longest(*columns, fillvalue=())]
    gap: list[Line] = [()] if len(upper) + below.height < height else []
    return [*upper, *gap, *_stacked([below], height - len(upper) - len(gap), width, chosen)]


def _stacked(blocks: Sequence[Block], height: int, width: int, chosen: int) -> list[Line]:
    """Stack blocks vertically, separated by blank lines if everything fits."""
    blocks = blocks[: max(0, height // FEWEST)]
    is_roomy = sum(block.height for block in blocks) + len(blocks) - 1 <= height
    lines: list[Line] = []
    for block, room in zip(blocks, shares([block.height for block in blocks], height), strict=True):
        if lines and is_roomy:
            lines.append(())
        lines += block.lines(room, width, chosen)
    return lines


def shares(wanted: Sequence[int], room: int) -> list[int]:
    """Divide space with max-min fairness: grant small requests in full and split the rest equally."""
    given = [0] * len(wanted)
    modest_first = sorted(range(len(wanted)), key=lambda place: wanted[place])
    for served, place in enumerate(modest_first):
        given[place] = min(wanted[place], (room - sum(given)) // (len(wanted) - served))
    return given


def _joined(lines: Sequence[Line], width: int) -> Line:
    """Join lines side by side, padding each to `width`."""
    joined: list[Cell] = []
    for line in lines:
        joined += [*line, Cell(" " * (width - line_width(line) + GAP))]
    return tuple(joined[:-1])
