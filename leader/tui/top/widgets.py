"""The widgets of `leader top`, which repaint only changed regions, and a filter for ASCII terminals."""

from collections.abc import Callable, Mapping, Sequence
from itertools import accumulate, zip_longest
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

from leader.tui.table import EMPTY_VALUE, GAP, StyledText
from leader.tui.terminal import truncate
from leader.tui.top.lines import ScreenLine, align, line_width, wrap
from leader.tui.top.panes import DashboardPaneRow

MAX_COLUMN_WIDTH = 32
"""The maximum width of a table column other than the last, unless all columns fit."""
ASCII_REPLACEMENTS = dict(zip("·✔✘▸○─│…╭╮╰╯▁▂▃▄▅▆▇█", ".+x>o-|~++++_.:-=+#@", strict=True))


class IncrementalRepaintWidget(Widget, can_focus=True):
    """A base widget that shows the lines built by a subclass and repaints only their changes."""

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002 - Textual's name
        super().__init__(id=id)
        self.dimmed = False
        self._lines: Sequence[ScreenLine] = ()

    def build_lines(self) -> Sequence[ScreenLine]:
        """Build the lines for the current data and size."""
        raise NotImplementedError

    def draw(self, *, dimmed: bool) -> None:
        """Rebuild the lines and repaint the regions that changed."""
        before, self._lines = self._lines, self.build_lines()
        if dimmed is not self.dimmed:
            self.dimmed = dimmed
            self.refresh()
            return
        for y, (old, new) in enumerate(zip_longest(before, self._lines, fillvalue=())):
            if old != new:
                left = _common_prefix_width(old, new)
                is_as_wide = line_width(old) == line_width(new)
                right = (
                    line_width(new) - _common_prefix_width(old[::-1], new[::-1])
                    if is_as_wide
                    else self.size.width
                )
                self.refresh(Region(left, y, max(1, right - left), 1))

    def on_resize(self) -> None:
        """Rebuild and repaint all lines for the new size."""
        self._lines = self.build_lines()
        self.refresh()

    def render_line(self, y: int) -> Strip:
        """Render line `y` for Textual."""
        line = self._lines[y] if y < len(self._lines) else ()
        dim = "dim " if self.dimmed else ""
        segments = [Segment(cell.text, Style.parse(dim + cell.style)) for cell in line if cell.text]
        return Strip(segments).adjust_cell_length(self.size.width)


def _common_prefix_width(old: ScreenLine, new: ScreenLine) -> int:
    """Return the width of the leading cells that both lines share."""
    columns = 0
    for old_cell, new_cell in zip(old, new, strict=False):
        if old_cell != new_cell:
            break
        columns += cell_len(old_cell.text)
    return columns


class OverviewWidget(IncrementalRepaintWidget):
    """The widget that displays the dashboard's overview of the cluster."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("tab", "app.turn(1)", show=False),
        Binding("shift+tab", "app.turn(-1)", show=False),
        Binding("up,left,k", "app.choose(-1)", show=False),
        Binding("down,right,j", "app.choose(1)", show=False),
    ]
    _build: Callable[[Size], Sequence[ScreenLine]] = staticmethod(lambda _: ())

    def show(self, build: Callable[[Size], Sequence[ScreenLine]], *, dimmed: bool) -> None:
        """Display the lines that `build` returns for the widget's size."""
        self._build = build
        self.draw(dimmed=dimmed)

    def build_lines(self) -> Sequence[ScreenLine]:
        """Build the overview for the current size."""
        return self._build(self.size)


class LiveTable(IncrementalRepaintWidget):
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
        self._rows: Sequence[DashboardPaneRow] = ()
        self._cursor = 0
        self._top = 0

    @property
    def selected(self) -> str:
        """The key of the row under the cursor, or "" if the table is empty."""
        return self._rows[self._cursor].key if self._rows else ""

    def show(self, titles: tuple[str, ...], rows: Sequence[DashboardPaneRow], *, dimmed: bool) -> None:
        """Replace the rows, keeping the cursor on the same key if possible."""
        key = self.selected
        self._titles, self._rows = titles, rows
        keys = [row.key for row in rows]
        self._cursor = keys.index(key) if key in keys else max(0, min(self._cursor, len(rows) - 1))
        self.draw(dimmed=dimmed)

    def reset(self) -> None:
        """Clear the rows and move the cursor to the top."""
        self._rows, self._cursor, self._top = (), 0, 0

    def action_move(self, by: int) -> None:
        """Move the cursor."""
        self._cursor = max(0, min(self._cursor + by, len(self._rows) - 1))
        self.draw(dimmed=self.dimmed)

    def action_page(self, by: int) -> None:
        """Move the cursor by whole pages."""
        self.action_move(by * max(1, self.size.height - 2))

    def build_lines(self) -> Sequence[ScreenLine]:
        """Build the header and the visible rows around the cursor."""
        if not self._titles:
            return ()
        height = max(1, self.size.height - 1)
        self._top = max(self._cursor - height + 1, min(self._top, self._cursor, len(self._rows) - height), 0)
        header = [StyledText(title) for title in self._titles]
        columns = zip(header, *(row.cells for row in self._rows), strict=True)
        widths = [max(cell_len(cell.text) for cell in column) for column in columns]
        if sum(widths) + len(GAP) * (len(widths) - 1) > self.size.width:
            if wrapped := self._wrapped_lines(header, widths):
                return wrapped
            widths = [min(MAX_COLUMN_WIDTH, width) for width in widths]
        rows = [header, *(row.cells for row in self._rows[self._top : self._top + height])]
        return self._highlight([[self._line(cells, widths)] for cells in rows])

    def _wrapped_lines(self, header: Sequence[StyledText], widths: Sequence[int]) -> list[ScreenLine]:
        """Render a table that is too wide by continuing each row on extra lines.

        Return an empty list if the result does not fit in the widget.
        """
        ends = accumulate(width + len(GAP) for width in widths)
        count = sum(end - len(GAP) <= self.size.width for end in ends)
        if not count or len(self._rows) >= self.size.height:
            return []
        rows = []
        for cells in (header, *(row.cells for row in self._rows)):
            line = (*align(cells[:-1], widths[:-1]), cells[-1])
            if count == len(cells) - 1 and line_width(line) <= self.size.width:
                rows.append([line])
                continue
            rest = GAP.join(cell.text for cell in cells[count:] if cell.text != EMPTY_VALUE)
            parts = wrap(rest, max(1, self.size.width - len(GAP))) if rest else []
            more = ((StyledText(GAP + part, cells[-1].style),) for part in parts)
            rows.append([self._line(cells[:count], widths[:count]), *more])
        return self._highlight(rows) if sum(map(len, rows)) <= self.size.height else []

    def _highlight(self, rows: list[list[ScreenLine]]) -> list[ScreenLine]:
        """Flatten the table rows into screen lines, highlighting the header and the selected row."""
        rows[0] = [_styled(line, "bold underline not dim") for line in rows[0]]
        if self._has_cursor and self._rows:
            index = 1 + self._cursor - self._top
            padded = ((*line, StyledText(" " * (self.size.width - line_width(line)))) for line in rows[index])
            rows[index] = [_styled(line, "reverse") for line in padded]
        return [line for row in rows for line in row]

    def _line(self, cells: Sequence[StyledText], widths: Sequence[int]) -> ScreenLine:
        line = align(cells[:-1], widths[:-1])
        return _clipped((*line, cells[-1]), max(1, self.size.width))


def _styled(line: ScreenLine, style: str) -> ScreenLine:
    return tuple(cell._replace(style=f"{cell.style} {style}") for cell in line)


def _clipped(line: ScreenLine, width: int) -> ScreenLine:
    """Truncate a line to `width`, ending it with an ellipsis if it was too long."""
    if line_width(line) <= width:
        return line
    kept: list[StyledText] = []
    for cell in line:
        if cell_len(cell.text) >= width:
            return (*kept, cell._replace(text=truncate(f"{cell.text} ", width)))
        kept.append(cell)
        width -= cell_len(cell.text)
    return line


# Text for Textual's own widgets.


def update_if_changed(widget: Static, text: Text) -> None:
    """Update a widget only if its text has changed."""
    if widget.content != text:
        widget.update(text)


# Terminals without UTF-8.


def is_utf8(environment: Mapping[str, str]) -> bool:
    """Return whether the locale environment variables indicate a UTF-8 terminal.

    The first non-empty one of LC_ALL, LC_CTYPE and LANG decides. The Linux console (TERM=linux) is always
    treated as ASCII-only.
    """
    named = (environment.get(name) for name in ("LC_ALL", "LC_CTYPE", "LANG"))
    locale = next(filter(None, named), "")
    return "utf" in locale.lower() and environment.get("TERM") != "linux"


class AsciiOutputFilter(LineFilter):
    """A terminal output filter that replaces non-ASCII characters with ASCII of the same width."""

    def apply(self, segments: list[Segment], background: Color) -> list[Segment]:  # noqa: ARG002 - Textual's
        """Return the segments converted to ASCII."""
        return [Segment(_to_ascii(text), style, control) for text, style, control in segments]


def _to_ascii(text: str) -> str:
    if text.isascii():
        return text
    return "".join(c if c.isascii() else ASCII_REPLACEMENTS.get(c, "?" * cell_len(c)) for c in text)
