"""Formatting single values."""

import pytest

from leader.base.sanitize import printable
from leader.display.formatting import cell, short_duration


@pytest.mark.parametrize(
    ("milliseconds", "shown"),
    [
        (None, "-"),
        (0, "0ms"),
        (999, "999ms"),
        (1000, "1.0s"),
        (8199, "8.1s"),
        (9999, "9.9s"),
        (10_000, "10s"),
        (192_900, "3m12s"),
        (599_999, "9m59s"),
        (600_000, "10m"),
        (18_179_000, "5h2m"),
        (172_799_999, "1d23h59m"),
        (176_400_000, "2d1h"),
        (10**12, "11574d1h"),
    ],
)
def test_short_duration_is_compact_and_rounds_down(milliseconds: int | None, shown: str) -> None:
    """A remaining lease must not look longer than it is."""
    assert short_duration(milliseconds) == shown


def test_printable_replaces_control_characters() -> None:
    """Escape sequences and line breaks from other machines become question marks."""
    assert printable("web\x1b[31m-1\r\n") == "web?[31m-1??"


def test_cell_text_is_not_parsed_as_markup() -> None:
    """A node called [red] is shown literally."""
    assert cell("[red]x[/red]").text == "[red]x[/red]"


def test_empty_cell_is_shown_as_dash() -> None:
    """This keeps the columns countable for awk."""
    assert cell("").text == "-"
