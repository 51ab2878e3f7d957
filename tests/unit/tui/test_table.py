"""How a table gives way where there is little room."""

import subprocess
import sys

import pytest

from leader.tui.formatting import cell
from leader.tui.table import StyledText, TableColumn, TableData
from leader.tui.terminal import print_page
from tests.unit.tui.rendering import render


def table(*notes: str) -> TableData:
    """Names that may be cut, numbers that may be left out, notes that may go below."""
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


def drawn(shown: TableData, width: int | None) -> list[str]:
    """Its lines."""
    return render(shown, width=width).splitlines()


def test_where_there_is_room_all_stands_in_one_row() -> None:
    """The note as well."""
    assert drawn(table("why"), 80) == drawn(table("why"), None) == [
        "NAME         KEPT  FIRST  LAST  NOTE",
        "a-long-name  k     f      l     why",
    ]  # fmt: skip


def test_a_note_that_does_not_fit_is_folded_under_its_row() -> None:
    """Between words, behind a margin; a row without one has none."""
    assert drawn(table("why and where and when", "-"), 32) == [
        "NAME         KEPT  FIRST  LAST",
        "a-long-name  k     f      l",
        "  why and where and when",
        "a-long-name  k     f      l",
    ]


def test_one_note_of_all_rows_is_told_once() -> None:
    """A pause that keeps a node from leading fifty elections is no fifty lines."""
    assert drawn(table(*["why and where and when"] * 3), 32)[1:] == [
        *["a-long-name  k     f      l"] * 3,
        "each: why and where and when",
    ]


def test_names_are_cut_before_a_column_is_left_out() -> None:
    """With a mark that there is more."""
    assert drawn(table("-"), 26) == ["NAME     KEPT  FIRST  LAST", "a-long…  k     f      l"]


def test_columns_of_the_highest_rank_are_left_out_first() -> None:
    """What is left has its room."""
    assert drawn(table("-"), 23) == ["NAME         KEPT  LAST", "a-long-name  k     l"]
    assert drawn(table("-"), 12) == ["NAME    KEPT", "a-lon…  k"]


@pytest.mark.parametrize("width", range(12, 60))
def test_no_line_is_longer_than_the_terminal_is_wide(width: int) -> None:
    """Whatever the width, down to what cannot be left out."""
    assert all(len(line) <= width for line in drawn(table("why and where and when", "why"), width))


def test_a_column_that_tells_nothing_takes_no_room_on_a_terminal() -> None:
    """Piped it stays, so that columns can be counted."""
    empty = TableData(TableColumn("A"), TableColumn("B", rank=1))
    empty.add_row(StyledText("1"), StyledText("-"))
    assert drawn(empty, 80) == ["A", "1"]
    assert drawn(empty, None) == ["A  B", "1  -"]


def test_wide_and_combined_characters_are_counted_as_they_stand() -> None:
    """Two columns for one, and none for an accent of its own."""
    wide = TableData(TableColumn("A", min_width=3), TableColumn("B"))
    for name in ("日本語", "e\u0301"):
        wide.add_row(StyledText(name), StyledText("x"))
    assert drawn(wide, None) == drawn(wide, 80) == ["A       B", "日本語  x", "e\u0301       x"]
    assert drawn(wide, 8)[1] == "日本…  x"


def test_a_word_longer_than_the_line_is_broken() -> None:
    """A path has no spaces."""
    assert render(StyledText("see /a/very/long/path"), width=8).splitlines() == [
        "see",
        "/a/very/",
        "long/pat",
        "h",
    ]


@pytest.mark.parametrize("width", [32, 200])
def test_text_is_never_markup(width: int, capsys: pytest.CaptureFixture[str]) -> None:
    """Tags, emoji codes and numbers stay literal in paragraphs, headers, cells and notes."""
    text = "[red]a[/b] :smile: 42 \\[x]"
    literal = TableData(TableColumn(text), TableColumn("NOTE", is_note=True))
    literal.add_row(StyledText(text), StyledText(text))
    print_page([StyledText(text), literal], width, colour=True)
    assert capsys.readouterr().out.count(text) == 4


@pytest.mark.parametrize("name", ["a\nb", "a\u2028b", "a\x85b", "a\tb", " ", "\u0301"])
@pytest.mark.parametrize("width", [1, 5, 80])
def test_a_row_is_one_line_whatever_its_text(name: str, width: int) -> None:
    """Notes are matched to their rows by line."""
    odd = TableData(TableColumn("NAME"), TableColumn("NOTE", is_note=True))
    odd.add_row(cell(name), cell(""))
    assert render(odd, width=width).count("\n") == 2


def test_piped_tables_health_and_the_status_page_do_not_load_rich() -> None:
    """Scripts and monitoring systems call them often."""
    program = (
        "import sys, leader.cli.status, leader.tui.health, leader.tui.page, leader.tui.election\n"
        "from leader.cli.output import show\n"
        "from leader.tui.jobs import piped_job_table\n"
        "show(piped_job_table([])); print(*sys.modules)"
    )
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert result.stdout.startswith("JOB")
    assert "rich" not in result.stdout.split()
