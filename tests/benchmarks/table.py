"""A terminal table of all rows, which compares each peer with `leader`."""

from collections.abc import Sequence
from itertools import groupby

from tests.benchmarks.rows import OWN, Row, format_figures

COLUMNS = ("case", "who", "measured", "ratio", "goal", "how")


def ratios(rows: Sequence[Row]) -> list[str]:
    """Return the ratio of each peer's first figure to that of `leader`; empty for rows of `leader`."""
    own = {(row.part, row.case): row for row in reversed(rows) if row.who == OWN}
    return [_ratio(row, own.get((row.part, row.case))) for row in rows]


def _ratio(row: Row, own: Row | None) -> str:
    if own is None or row is own or not (row.figures and own.figures):
        return ""
    first, base = row.figures[0], own.figures[0]
    if first.unit != base.unit or not base.value:
        return ""
    return f"{first.value / base.value:.2f} x"


def group_by_case(rows: Sequence[Row]) -> list[Row]:
    """Group rows by case, in order of first appearance."""
    first = {(row.part, row.case): index for index, row in reversed(list(enumerate(rows)))}
    return sorted(rows, key=lambda row: first[row.part, row.case])


def cells(rows: Sequence[Row]) -> list[tuple[str, ...]]:
    """Return each row's cell texts."""
    return [
        (row.case, row.who, format_figures(row), ratio, goals(row), row.how)
        for row, ratio in zip(rows, ratios(rows), strict=True)
    ]


def goals(row: Row) -> str:
    """Format a row's goals and verdicts."""
    return "; ".join(figure.goal for figure in row.figures if figure.goal)


def render_table(rows: Sequence[Row]) -> str:
    """Render the table as text, one block per benchmark, without truncating the last column."""
    return "\n\n".join(f"{part}\n{_aligned([COLUMNS, *words])}" for part, words in _by_part(rows))


def _aligned(lines: Sequence[Sequence[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    told = ("  ".join(word.ljust(width) for word, width in zip(line, widths, strict=True)) for line in lines)
    return "\n".join(line.rstrip() for line in told)


def _by_part(rows: Sequence[Row]) -> list[tuple[str, list[tuple[str, ...]]]]:
    rows = group_by_case(rows)
    pairs = zip(rows, cells(rows), strict=True)
    return [
        (part, [words for _, words in group]) for part, group in groupby(pairs, key=lambda pair: pair[0].part)
    ]
