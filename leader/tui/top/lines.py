"""Screen lines as tuples of cells, which the widgets compare in order to repaint only the changed cells."""

from collections.abc import Iterable

from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from leader.tui.table import StyledText, TableData
from leader.tui.terminal import fit_cell, fit_columns

WRAP_CONSOLE = Console()
ScreenLine = tuple[StyledText, ...]
"""Adjacent cells without separators."""


def line_width(line: ScreenLine) -> int:
    """Return the width of a line in terminal columns."""
    return sum(cell_len(cell.text) for cell in line)


def wrap(text: str, width: int) -> list[str]:
    """Break text into lines of at most `width` columns."""
    if cell_len(text) <= width:
        return [text]
    return [line.plain.rstrip() for line in Text(text).wrap(WRAP_CONSOLE, width)]


def align(cells: Iterable[StyledText], widths: Iterable[int]) -> ScreenLine:
    """Build a screen line by truncating or padding each cell to its column width, with spaces between."""
    return tuple(part for cell, width in zip(cells, widths, strict=True) for part in fit_cell(cell, width))


def table_lines(table: TableData, width: int, spare_lines: int = 0) -> list[ScreenLine]:
    """Render a table's rows without the header, omitting columns that do not fit in `width`.

    Long text in the last column wraps, using at most `spare_lines` extra lines in total.
    """
    widths = fit_columns(table, width)
    last = max(widths)
    lines: list[ScreenLine] = []
    for row in table.rows:
        cells, (text, style, *_) = [row[index] for index in widths][:-1], row[last]
        parts = wrap(text, widths[last]) if spare_lines else [text]
        if len(parts) > spare_lines + 1:
            parts[spare_lines:] = [" ".join(parts[spare_lines:])]
        spare_lines -= len(parts) - 1
        for part in parts:
            lines.append(align((*cells, StyledText(part, style)), widths.values())[:-1])
            cells = [StyledText("")] * len(cells)
    return lines
