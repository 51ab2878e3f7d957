"""The widgets of `leader top`, which repaint only changed regions, and a filter for ASCII terminals."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import zip_longest
from typing import ClassVar

from rich.cells import cell_len
from rich.segment import Segment
from rich.style import Style
from rich.text import Text
from textual.binding import Binding, BindingType
from textual.color import Color
from textual.filter import LineFilter
from textual.geometry import Region, Size
from textual.strip import Strip
from textual.widget import Widget
from textual.widgets import Static

from leader.tui.table import Cell
from leader.tui.top.lines import Line, align, line_width, truncate
from leader.tui.top.panes import PaneRow

WIDEST = 32
"""The maximum width of a table column other than the last."""
PLAIN = dict(zip("✔✘▸○─│…╭╮╰╯▁▂▃▄▅▆▇█", "+x>o-|~++++_.:-=+#@", strict=True))


class Lines(Widget, can_focus=True):
    """A base widget that shows the lines built by a subclass and repaints only their changes."""

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002 - Textual's name
        super().__init__(id=id)
        self.dims = False
        self._lines: Sequence[Line] = ()

    def made(self) -> Sequence[Line]:
        """Build the lines for the current data and size."""
        raise NotImplementedError

    def draw(self, *, dims: bool) -> None:
        """Rebuild the lines and repaint the regions that changed."""
        before, self._lines = self._lines, self.made()
        if dims is not self.dims:
            self.dims = dims
            self.refresh()
            return
        for y, (old, new) in enumerate(zip_longest(before, self._lines, fillvalue=())):
            if old != new:
                left = _same(old, new)
                is_as_wide = line_width(old) == line_width(new)
                right = line_width(new) - _same(old[::-1], new[::-1]) if is_as_wide else self.size.width
                self.refresh(Region(left, y, max(1, right - left), 1))

    def on_resize(self) -> None:
        """Rebuild and repaint all lines for the new size."""
        self._lines = self.made()
        self.refresh()

    def render_line(self, y: int) -> Strip:
        """Render line `y` for Textual."""
        line = self._lines[y] if y < len(self._lines) else ()
        dim = "dim " if self.dims else ""
        segments = [Segment(cell.text, Style.parse(dim + cell.style)) for cell in line if cell.text]
        return Strip(segments).adjust_cell_length(self.size.width)


def _same(old: Line, new: Line) -> int:
    """Return the width of the leading cells that both lines share."""
    columns = 0
    for one, other in zip(old, new, strict=False):
        if one != other:
            break
        columns += cell_len(one.text)
    return columns


class Board(Lines):
    """The widget that displays the overview; it has no row cursor."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("tab", "app.turn(1)", show=False),
        Binding("shift+tab", "app.turn(-1)", show=False),
        Binding("up,left,k", "app.choose(-1)", show=False),
        Binding("down,right,j", "app.choose(1)", show=False),
    ]
    _make: Callable[[Size], Sequence[Line]] = staticmethod(lambda _: ())

    def show(self, make: Callable[[Size], Sequence[Line]], *, dims: bool) -> None:
        """Display the lines that `build` returns for the widget's size."""
        self._make = make
        self.draw(dims=dims)

    def made(self) -> Sequence[Line]:
        """Build the overview for the current size."""
        return self._make(self.size)


class LiveTable(Lines):
    """A scrolling table whose cursor stays on its row when other rows appear or disappear."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("tab,right", "app.turn(1)", show=False),
        Binding("shift+tab,left", "app.turn(-1)", show=False),
        Binding("up,k", "move(-1)", show=False),
        Binding("down,j", "move(1)", show=False),
        Binding("pageup", "page(-1)", show=False),
        Binding("pagedown", "page(1)", show=False),
        Binding("home,g", "move(-1000000)", show=False),
        Binding("end,G", "move(1000000)", show=False),
    ]

    def __init__(self, *, has_cursor: bool = True, id: str | None = None) -> None:  # noqa: A002 - Textual's name
        super().__init__(id=id)
        self._has_cursor = has_cursor
        self._titles: tuple[str, ...] = ()
        self._rows: Sequence[PaneRow] = ()
        self._cursor = 0
        self._top = 0

    @property
    def selected(self) -> str:
        """The key of the row under the cursor, or "" if the table is empty."""
        return self._rows[self._cursor].key if self._rows else ""

    def show(self, titles: tuple[str, ...], rows: Sequence[PaneRow], *, dims: bool) -> None:
        """Replace the rows, keeping the cursor on the same key if possible."""
        key = self.selected
        self._titles, self._rows = titles, rows
        keys = [row.key for row in rows]
        self._cursor = keys.index(key) if key in keys else max(0, min(self._cursor, len(rows) - 1))
        self.draw(dims=dims)

    def begin(self) -> None:
        """Clear the rows and move the cursor to the top."""
        self._rows, self._cursor, self._top = (), 0, 0

    def action_move(self, by: int) -> None:
        """Move the cursor."""
        self._cursor = max(0, min(self._cursor + by, len(self._rows) - 1))
        self.draw(dims=self.dims)

    def action_page(self, by: int) -> None:
        """Move the cursor by whole pages."""
        self.action_move(by * max(1, self.size.height - 2))

    def made(self) -> Sequence[Line]:
        """Build the header and the visible rows around the cursor."""
        if not self._titles:
            return ()
        height = max(1, self.size.height - 1)
        self._top = max(self._cursor - height + 1, min(self._top, self._cursor, len(self._rows) - height), 0)
        widths = [
            min(WIDEST, max([len(title), *(cell_len(row.cells[place].text) for row in self._rows)]))
            for place, title in enumerate(self._titles)
        ]
        titles = self._line([Cell(title) for title in self._titles], widths)
        lines = [self._line(row.cells, widths) for row in self._rows[self._top : self._top + height]]
        if self._has_cursor and lines:
            place = self._cursor - self._top
            rest = Cell(" " * (self.size.width - line_width(lines[place])))
            lines[place] = _styled((*lines[place], rest), "reverse")
        return [_styled(titles, "bold underline not dim"), *lines]  # also while the rows are dimmed

    def _line(self, cells: Sequence[Cell], widths: Sequence[int]) -> Line:
        line = align(cells[:-1], widths[:-1])
        return _clipped((*line, cells[-1]), max(1, self.size.width))


def _styled(line: Line, style: str) -> Line:
    return tuple(replace(cell, style=f"{cell.style} {style}") for cell in line)


def _clipped(line: Line, room: int) -> Line:
    """Truncate a line to `width`, ending it with an ellipsis if it was too long."""
    if line_width(line) <= room:
        return line
    kept: list[Cell] = []
    for cell in line:
        if cell_len(cell.text) >= room:
            return (*kept, replace(cell, text=truncate(f"{cell.text} ", room)))
        kept.append(cell)
        room -= cell_len(cell.text)
    return line


# Text for Textual's own widgets.


def put(widget: Static, text: Text) -> None:
    """Update a widget only if its text has changed."""
    if widget.content != text:
        widget.update(text)


# Terminals without UTF-8.


def is_utf8(environment: Mapping[str, str]) -> bool:
    """Return whether the terminal supports UTF-8, reading the variables in the order of locale(7)."""
    named = (environment.get(name) for name in ("LC_ALL", "LC_CTYPE", "LANG"))
    locale = next(filter(None, named), "")
    return "utf" in locale.lower() and environment.get("TERM") != "linux"


class Ascii(LineFilter):
    """A line filter that replaces other characters with ASCII of the same width."""

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:  # noqa: ARG002 - Textual's
        """Return the segments converted to ASCII."""
        return [Segment(_plain(text), style, control) for text, style, control in segments]


def _plain(text: str) -> str:
    if text.isascii():
        return text
    return "".join(c if c.isascii() else PLAIN.get(c, "?" * cell_len(c)) for c in text)
