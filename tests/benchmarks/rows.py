"""Result rows: one per case and system, with figures, goals and method.

A program reports rows with `report_row`. Under `make bench` they are also appended as JSON lines to the file
named by LEADER_BENCH_RECORD. Other modules render the tables and charts.
"""

import json
import os
import statistics
import sys
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from leader.base.clock import utc_iso, wall_ms

RECORD = "LEADER_BENCH_RECORD"
MISSED = 3
"""The exit code of a benchmark that completed but missed a goal."""
OWN = "leader"
"""The system under test; all others are peers."""

_missed: list[str] = []


@dataclass(frozen=True, slots=True)
class Figure:
    """A measured value, with an optional upper or lower limit as its goal."""

    name: str
    value: float
    unit: str
    most: float | None = None
    least: float | None = None

    @property
    def reached(self) -> bool | None:
        """Return whether the goal is met, or None without a goal."""
        if self.most is not None:
            return self.value <= self.most
        return None if self.least is None else self.value >= self.least

    def __str__(self) -> str:
        return f"{self.name} {number(self.value)} {self.unit}".strip()

    @property
    def goal(self) -> str:
        """Format the goal and verdict; return an empty string without a goal."""
        if self.reached is None:
            return ""
        told = "reached" if self.reached else "MISSED"
        return f"{self.name} {self.bound}: {told}".strip()

    @property
    def bound(self) -> str:
        """Format the limit, such as `≤ 4 ms`; the figure must have a goal."""
        sign, bound = ("≤", self.most) if self.most is not None else ("≥", self.least)
        assert bound is not None
        return f"{sign} {number(bound)} {self.unit}".strip()


@dataclass(frozen=True, slots=True)
class Row:
    """One system's result in one case of a benchmark; systems are compared by the first figure.

    `how` is the command line or method. In a row without figures it starts with the reason: `absent: …`,
    `failed: …`.
    """

    part: str
    case: str
    who: str
    figures: tuple[Figure, ...]
    how: str = ""

    def __str__(self) -> str:
        goals = [figure.goal for figure in self.figures if figure.goal]
        return f"{self.case}: {self.who}: {'; '.join([format_figures(self), *goals])}"


def number(value: float) -> str:
    """Format a value with fewer decimals the larger it is."""
    if value == 0:
        return "0"
    digits = 0 if abs(value) >= 100 else 1 if abs(value) >= 10 else 2 if abs(value) >= 1 else 3
    said = f"{value:,.{digits}f}"
    return said.rstrip("0").rstrip(".") if "." in said else said


def format_figures(row: Row) -> str:
    """Format a row's figures on one line, or the reason why it has none."""
    return ", ".join(str(figure) for figure in row.figures) or row.how.partition(":")[0]


def latency_figures(
    times_ms: Sequence[float], *, p50: float | None = None, p99: float | None = None
) -> tuple[Figure, ...]:
    """Return the median, 99th percentile, maximum and count of times in milliseconds."""
    ordered = sorted(times_ms)
    rank = -(-len(ordered) * 99 // 100) - 1
    return (
        Figure("p50", statistics.median(ordered), "ms", most=p50),
        Figure("p99", ordered[rank], "ms", most=p99),
        Figure("worst", ordered[-1], "ms"),
        Figure("of", len(ordered), "times"),
    )


def report_row(case: str, who: str, figures: Sequence[Figure], how: str = "") -> None:
    """Print a row of the current benchmark with a timestamp, and record it."""
    row = Row(part(), case, who, tuple(figures), how)
    print_progress(str(row))
    record(row)


def print_progress(what: str) -> None:
    """Print a progress message with a timestamp."""
    print(f"{utc_iso(wall_ms())[11:19]} {what}", flush=True)


def record(row: Row) -> None:
    """Track a row's missed goals, and append it to the record file if one is set."""
    _missed.extend(figure.goal for figure in row.figures if figure.reached is False)
    if path := os.environ.get(RECORD):
        with Path(path).open("a", encoding="utf-8") as file:
            file.write(to_line(row))


def part() -> str:
    """Return the current program's name, as `make bench` uses it."""
    return Path(sys.argv[0]).stem


def exit_code() -> int:
    """Return `MISSED` if a goal was missed in this process, otherwise 0."""
    return MISSED if _missed else 0


def to_line(row: Row) -> str:
    """Serialize a row as a JSON line."""
    return json.dumps(asdict(row), ensure_ascii=False) + "\n"


def from_line(line: str) -> Row:
    """Parse a row from a JSON line."""
    found = json.loads(line)
    figures = tuple(Figure(**figure) for figure in found["figures"])
    return Row(found["part"], found["case"], found["who"], figures, found["how"])
