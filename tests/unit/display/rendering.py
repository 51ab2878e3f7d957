"""Command output as text, as a terminal or a pipe receives it."""

import io

from rich.console import Console

from leader.display.table import OutputPart, format_plain
from leader.display.terminal import TerminalReportRenderer


def render(*parts: OutputPart, width: int | None) -> str:
    """Draw without colour at this terminal width, or for a pipe if it is None."""
    if width is None:
        return format_plain(*parts)
    output = io.StringIO()
    Console(file=output, width=width, height=1, color_system=None).print(
        TerminalReportRenderer(parts), crop=False
    )
    return output.getvalue()
