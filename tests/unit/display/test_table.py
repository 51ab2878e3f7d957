"""How tables adapt to narrow terminals."""

import subprocess
import sys

import pytest

from leader.display.formatting import cell
from leader.display.table import StyledText, TableColumn, TableData
from leader.display.terminal import print_page
from tests.unit.display.rendering import render


def table(*notes: str) -> TableData:
    """Build a table with truncatable names, optional columns and foldable notes."""
    shown = TableData(
        TableColumn("NAME", min_width=6),
        TableColumn("KEPT"),
        TableColumn("FIRST", rank=2),
        TableColumn("LAST", rank=1),
        TableColumn("NOTE", is_note=True),
    )
    for note in notes:
        shown.add_row(
            StyledText("a-long-name"), StyledText("k"), StyledText("f"), StyledText("l"), StyledText(note)
        )
    return shown


def rendered_lines(shown: TableData, width: int | None) -> list[str]:
    """Render a table and return its lines."""
    return render(shown, width=width).splitlines()


def test_wide_table_shows_all_columns_on_one_line() -> None:
    """This includes the note."""
    assert rendered_lines(table("why"), 80) == rendered_lines(table("why"), None) == [
        "NAME         KEPT  FIRST  LAST  NOTE",
        "a-long-name  k     f      l     why",
    ]  # fmt: skip


def test_long_note_is_folded_under_its_row() -> None:
    """It is indented and wraps between words. A row without a note gets no extra line."""
    assert rendered_lines(table("why and where and when", "-"), 32) == [
        "NAME         KEPT  FIRST  LAST",
        "a-long-name  k     f      l",
        "  why and where and when",
        "a-long-name  k     f      l",
    ]


def test_note_shared_by_all_rows_is_printed_once() -> None:
    """A pause that affects fifty elections must not take fifty lines."""
    assert rendered_lines(table(*["why and where and when"] * 3), 32)[1:] == [
        *["a-long-name  k     f      l"] * 3,
        "each: why and where and when",
    ]


def test_names_are_truncated_before_columns_are_dropped() -> None:
    """An ellipsis marks the truncation."""
    assert rendered_lines(table("-"), 26) == ["NAME     KEPT  FIRST  LAST", "a-long…  k     f      l"]


def test_highest_rank_columns_are_dropped_first() -> None:
    """The remaining columns get the space."""
    assert rendered_lines(table("-"), 23) == ["NAME         KEPT  LAST", "a-long-name  k     l"]
    assert rendered_lines(table("-"), 12) == ["NAME    KEPT", "a-lon…  k"]


@pytest.mark.parametrize("width", range(12, 60))
def test_table_lines_never_exceed_terminal_width(width: int) -> None:
    """This holds down to the width of the required columns."""
    assert all(len(line) <= width for line in rendered_lines(table("why and where and when", "why"), width))


def test_empty_column_is_hidden_on_terminal() -> None:
    """Piped output keeps it, so that columns can be counted."""
    empty = TableData(TableColumn("A"), TableColumn("B", rank=1))
    empty.add_row(StyledText("1"), StyledText("-"))
    assert rendered_lines(empty, 80) == ["A", "1"]
    assert rendered_lines(empty, None) == ["A  B", "1  -"]


def test_wide_and_combining_characters_use_display_width() -> None:
    """A wide character takes two cells, and a combining accent takes none."""
    wide = TableData(TableColumn("A", min_width=3), TableColumn("B"))
    for name in ("日本語", "e\u0301"):
        wide.add_row(StyledText(name), StyledText("x"))
    assert (
        rendered_lines(wide, None)
        == rendered_lines(wide, 80)
        == ["A       B", "日本語  x", "e\u0301       x"]
    )
    assert rendered_lines(wide, 8)[1] == "日本…  x"


def test_word_longer_than_line_is_split() -> None:
    """A path has no spaces."""
    assert render(StyledText("see /a/very/long/path"), width=8).splitlines() == [
        "see",
        "/a/very/",
        "long/pat",
        "h",
    ]


@pytest.mark.parametrize("width", [32, 200])
def test_table_text_is_not_parsed_as_markup(width: int, capsys: pytest.CaptureFixture[str]) -> None:
    """Tags, emoji codes and numbers stay literal in paragraphs, headers, cells and notes."""
    text = "[red]a[/b] :smile: 42 \\[x]"
    literal = TableData(TableColumn(text), TableColumn("NOTE", is_note=True))
    literal.add_row(StyledText(text), StyledText(text))
    print_page([StyledText(text), literal], width, colour=True)
    assert capsys.readouterr().out.count(text) == 4


@pytest.mark.parametrize("name", ["a\nb", "a\u2028b", "a\x85b", "a\tb", " ", "\u0301"])
@pytest.mark.parametrize("width", [1, 5, 80])
def test_table_row_is_one_line_for_any_text(name: str, width: int) -> None:
    """Notes are matched to their rows by line."""
    odd = TableData(TableColumn("NAME"), TableColumn("NOTE", is_note=True))
    odd.add_row(cell(name), cell(""))
    assert render(odd, width=width).count("\n") == 2


def test_piped_tables_health_and_the_status_page_do_not_load_rich() -> None:
    """Scripts and monitoring systems call them often."""
    program = (
        "import sys, leader.cli.status, leader.display.health, leader.display.web.page\n"
        "import leader.display.election\n"
        "from leader.cli.output import show\n"
        "from leader.display.jobs import piped_job_table\n"
        "show(piped_job_table([])); print(*sys.modules)"
    )
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert result.stdout.startswith("JOB")
    assert "rich" not in result.stdout.split()
