"""The frame of a panel, and columns inside it."""

from collections.abc import Collection, Iterable, Sequence
from itertools import zip_longest
from typing import NamedTuple

from rich.cells import cell_len

from leader.display.table import GAP, StyledText
from leader.display.terminal import truncate
from leader.display.top.lines import ScreenLine, clip, line_width, wrap

FRAME_ROWS, FRAME_COLUMNS = 2, 4
"""A frame's columns include a space on each side of the content."""
NO_TEXT = StyledText("")


class Frame(NamedTuple):
    """The texts in a panel's frame. `key` enlarges the panel, and `fault_colour` is set if it has a fault."""

    key: str
    title: str
    note: StyledText = NO_TEXT
    """At the top right."""
    footer: StyledText = NO_TEXT
    """At the bottom left, such as the number of rows that are out of view."""
    fault_colour: str = ""

    def around(self, lines: Sequence[ScreenLine], width: int, height: int) -> list[ScreenLine]:
        """Return exactly `height` lines of `width` columns. Content that does not fit is cut off."""
        style = self.fault_colour or "dim"
        left, right, inner_width = StyledText("│ ", style), StyledText(" │", style), width - FRAME_COLUMNS
        rows = [*lines, *[()] * (height - len(lines))][: max(0, height - FRAME_ROWS)]
        content = (clip(line, inner_width) for line in rows)
        key = StyledText(self.key and f" {self.key}", "bold cyan")
        title = StyledText(f" {truncate(self.title, inner_width - len(key.text) - 2)} ", "bold")
        footer = self.footer._replace(
            text=self.footer.text and f" {truncate(self.footer.text, inner_width - 2)} "
        )
        return [
            _edge("╭╮", (key, title), self.note, width, style),
            *((left, *line, StyledText(" " * (inner_width - line_width(line))), right) for line in content),
            _edge("╰╯", (footer,), NO_TEXT, width, style),
        ]


def _edge(corners: str, heading: ScreenLine, note: StyledText, width: int, style: str) -> ScreenLine:
    """Draw the top or the bottom of a frame. The note is left out if it does not fit."""
    length = width - FRAME_COLUMNS - line_width(heading)
    note = note._replace(text=f" {note.text} ") if 0 < cell_len(note.text) <= length - 3 else NO_TEXT
    rule = StyledText("─" * (length - cell_len(note.text)), style)
    return StyledText(f"{corners[0]}─", style), *heading, rule, note, StyledText(f"─{corners[1]}", style)


def side_by_side(left: Iterable[ScreenLine], right: Iterable[ScreenLine]) -> list[ScreenLine]:
    """Join two panels of the same height."""
    return [(*first, *second) for first, second in zip(left, right, strict=True)]


def wrap_and_clip(text: StyledText, width: int, max_lines: int) -> list[ScreenLine]:
    """Wrap text, and cut it with an ellipsis after `max_lines` lines. It always gets one."""
    parts, last = wrap(text.text, max(1, width)), max(0, max_lines - 1)
    return [
        clip((StyledText(part, text.style),), width)
        for part in (*parts[:last], " ".join(parts[last:]))
        if part
    ]


def grid(rows: Sequence[ScreenLine], right_aligned: Collection[int] = ()) -> list[ScreenLine]:
    """Align cells in columns. The last cell of a row may reach into the columns that the row lacks.

    For example, the long error of a server does not widen the column in which the others have their votes.
    `right_aligned` has the indexes of the columns that are padded on the left.
    """
    column_count = max(map(len, rows), default=0)
    # Only these cells set the widths: all but the last one of a row that is shorter than the others.
    aligned = (row if len(row) == column_count else row[:-1] for row in rows)
    columns = zip_longest(*aligned, fillvalue=NO_TEXT)
    widths = [max(cell_len(cell.text) for cell in column) for column in columns]
    lines = []
    for row in rows:
        line: list[StyledText] = []
        for index, (cell, width) in enumerate(zip(row, widths, strict=False)):
            padding = " " * (width - cell_len(cell.text))
            is_last = index == len(row) - 1  # then no padding or gap follows
            if index in right_aligned:
                line += StyledText(padding), cell, StyledText("" if is_last else GAP)
            else:
                gap = GAP if width else ""  # a column without any text takes no room
                line += cell, StyledText("" if is_last else padding + gap)
        lines.append(tuple(line))
    return lines
