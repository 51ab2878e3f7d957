"""Progress of a long command: one line per stage and, on a terminal, a spinner with the current wait."""

from typing import Self

from rich.console import Console
from rich.text import Text

from leader.base.sanitize import printable


class ProgressDisplay:
    """A context manager that shows progress messages and a spinner on standard output."""

    def __init__(self) -> None:
        self._console = Console(soft_wrap=True)
        self._spinner = self._console.status("", spinner="line", refresh_per_second=4)

    def __enter__(self) -> Self:
        self._spinner.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._spinner.stop()

    def announce(self, message: str) -> None:
        """Print a permanent message, which later progress updates do not overwrite."""
        self._spinner.update(" ")
        self._console.print(Text(printable(message)))

    def show_wait(self, reason: str) -> None:
        """Replace the text beside the spinner."""
        self._spinner.update(Text(printable(reason)))
