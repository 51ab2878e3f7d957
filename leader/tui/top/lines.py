"""Screen lines as tuples of cells, which the widgets compare in order to repaint only the changed cells."""

from collections.abc import Iterable

from rich.cells import cell_len, set_cell_size
from rich.console import Console
from rich.text import Text

from leader.tui.table import GAP, StyledText, TableData
from leader.tui.terminal import fit_columns

ScreenLine = tuple[StyledText, ...]
"""Adjacent cells without separators."""


def line_width(line: ScreenLine) -> int:
    """Return the width of a line in terminal columns."""
    return sum(cell_len(cell.text) for cell in line)


def truncate(text: str, width: int) -> str:
    """Shorten text that is wider than `width`, ending it with an ellipsis."""
    return text if cell_len(text) <= width else set_cell_size(text, width - 1) + "…"


def wrap(text: str, width: int) -> list[str]:
    """Break text into lines of at most `width` columns."""
    return [line.plain.rstrip() for line in Text(text).wrap(Console(), width)]


def align(cells: Iterable[StyledText], widths: Iterable[int]) -> ScreenLine:
    """Fit each cell to its width and follow it with padding and a gap."""
    line: list[StyledText] = []
    for cell, width in zip(cells, widths, strict=True):
        text = truncate(cell.text, width)
        line += (StyledText(text, cell.style), StyledText(" " * (width - cell_len(text)) + GAP))
    return tuple(line)


def table_lines(table: TableData, width: int) -> list[ScreenLine]:
    """Return one line per row, with the columns that fit and no header."""
    widths = fit_columns(table, width)
    return [align((row[index] for index in widths), widths.values())[:-1] for row in table.rows]
