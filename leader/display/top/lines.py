"""Screen lines as tuples of cells, which the widgets compare in order to repaint only the changed cells."""

from collections.abc import Mapping, Sequence
from string import digits

from rich.cells import cell_len, set_cell_size
from rich.console import Console
from rich.text import Text

from leader.base.sanitize import printable
from leader.display.table import GAP, StyledText, TableColumn
from leader.display.terminal import fit_cell, truncate

WRAP_CONSOLE = Console()
MIN_SHORTENED_WIDTH = 8
type ScreenLine = tuple[StyledText, ...]
"""Adjacent cells without separators."""


def line_width(line: ScreenLine) -> int:
    """Return the width of a line in terminal columns."""
    return cell_len("".join([cell.text for cell in line]))


def wrap(text: str, width: int) -> list[str]:
    """Break text into lines of at most `width` columns."""
    if cell_len(text) <= width:
        return [text]
    return [line.plain.rstrip() for line in Text(text).wrap(WRAP_CONSOLE, width)]


def shorten_name(name: str, width: int) -> str:
    """Shorten an untrusted name in the middle, because long names often differ only at one end."""
    name = printable(name)
    if cell_len(name) <= width or not name.isascii() or width < MIN_SHORTENED_WIDTH:
        return truncate(name, width)
    tail_start = len(name) - (width - 1) // 2
    tail = name[tail_start:].lstrip(digits) if name[tail_start - 1].isdigit() else name[tail_start:]
    return truncate(name, width - len(tail)) + tail


def align(row: Sequence[StyledText], columns: Sequence[TableColumn], widths: Mapping[int, int]) -> ScreenLine:
    """Truncate or pad a row's cells to their widths, which are by column index. Each is followed by a gap."""
    line: list[StyledText] = []
    for index, width in widths.items():
        cell = row[index]
        if columns[index].is_duration:
            line += StyledText(" " * (width - cell_len(cell.text))), cell, StyledText(GAP)
        elif index == 0 and len(cell.text) > width and not cell.narrow_text:  # a name, and no command
            line += fit_cell(cell._replace(text=shorten_name(cell.text, width)), width)
        else:
            line += fit_cell(cell, width)
    return tuple(line)


def clip(line: ScreenLine, width: int) -> ScreenLine:
    """Shorten a line to `width`. It ends between words, so that no number is cut."""
    if line_width(line) <= width:
        return line
    kept: list[StyledText] = []
    for cell in line:
        if cell_len(cell.text) >= width:
            words = set_cell_size(cell.text, max(0, width - 1)).rpartition(" ")
            return *kept, cell._replace(text=f"{words[0]}{words[1]}…")
        kept.append(cell)
        width -= cell_len(cell.text)
    return line
