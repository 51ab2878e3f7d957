"""Goal checks that record a measurement as a single-figure row and format the verdict."""

from tests.benchmarks.rows import OWN, Figure, Row, exit_code, part, record

__all__ = ["check_max", "exit_code", "record_value"]


def check_max(what: str, measured: float, most: float, unit: str) -> str:
    """Record a value with its upper limit, and return the goal and verdict as text."""
    figure = Figure("", measured, unit, most=most)
    record(Row(part(), what, OWN, (figure,)))
    return f"goal at most {most:g} {unit}: {'reached' if figure.reached else 'MISSED'}"


def record_value(what: str, measured: float, unit: str) -> None:
    """Record a value that has no goal."""
    record(Row(part(), what, OWN, (Figure("", measured, unit),)))
