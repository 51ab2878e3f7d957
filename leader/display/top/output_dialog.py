"""The dialog of `leader top` that shows a run's output, and follows it while the run is active."""

from collections.abc import AsyncIterator, Callable
from typing import ClassVar

from rich.cells import chop_cells
from textual.app import ComposeResult
from textual.binding import BindingType
from textual.widgets import Log, Static

from leader.display.table import StyledText
from leader.display.terminal import to_text
from leader.display.top.dialogs import LiveDialog
from leader.display.top.key_hints import KeyHint
from leader.display.top.lines import wrap
from leader.display.top.widgets import update_if_changed

MAX_LINES = 150_000
"""More than the log keeps of an attempt, so only a long live view loses its beginning."""


class OutputDialog(LiveDialog):
    """Shows `pieces`, each of which has output or a note, below the run's current `heading`."""

    BINDINGS: ClassVar[list[BindingType]] = [("question_mark", "app.help")]

    def __init__(
        self,
        heading: Callable[[], StyledText],
        pieces: AsyncIterator[tuple[str, str]],
        status_line: Callable[[], str],
    ) -> None:
        super().__init__(status_line)
        self._heading, self._pieces = heading, pieces
        self._heading_widget = Static(classes="hint")
        self._output = Log(max_lines=MAX_LINES, classes="page")

    def compose(self) -> ComposeResult:
        """Create the heading, the log view and the key hint."""
        yield from (self._heading_widget, self._output, self._footer)

    def on_mount(self) -> None:
        """Read the output until the dialog closes. Scrolling needs the size, so the layout comes first."""
        self.call_after_refresh(self.run_worker, self._read)

    def hints(self) -> list[KeyHint]:
        """Return the key hints."""
        return [("escape", "back"), ("arrows", "scroll"), ("end", "follow")]

    def draw(self) -> None:
        """Refresh the heading."""
        super().draw()
        update_if_changed(self._heading_widget, to_text(self._heading()))

    async def _read(self) -> None:
        # The view follows the end until the user scrolls away, and again when they return there.
        self._output.anchor()
        async for text, note in self._pieces:
            width = max(2, self.size.width)
            open_line = self._output.lines[-1] if self._output.lines else ""
            if note:
                lines = [*filter(None, [open_line]), *wrap(f"[leader: {note}]", width), ""]
            else:
                # The log view does not wrap. A piece may end inside a line, which the next one continues.
                whole = (open_line + text).expandtabs().split("\n")
                lines = [part for line in whole for part in chop_cells(line, width) or [""]]
            self._output.write("\n".join(lines).removeprefix(open_line), scroll_end=False)
