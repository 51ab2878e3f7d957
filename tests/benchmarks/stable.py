"""The shortest lease that lost no leadership under any stressor.

Derived from the rows of `load`, since each stressor is measured in a separate run.
"""

from collections.abc import Iterable, Sequence

from tests.benchmarks.rows import OWN, Figure, Row

PART, LOST, LEASE = "load", "lost", "lease"
CASE = "the lowest lease that lost no leadership, nor any longer one"


def lowest_lease(rows: Sequence[Row]) -> list[Row]:
    """Return the row for the shortest stable lease, or no row without `load` results."""
    measured = [row for row in rows if row.part == PART and row.figures]
    if not measured:
        return []
    troubled = {lease_of(row) for row in measured if any(figure.value for figure in lost(row))}
    leases = sorted({lease_of(row) for row in measured})
    stable = [lease for lease in leases if lease > max(troubled, default=0)]
    burdens = ", ".join(dict.fromkeys(row.case.partition(":")[0] for row in measured))
    tried = ", ".join(f"{lease:g}" for lease in leases)
    figures = (Figure(LEASE, stable[0], "s"),) if stable else ()
    how = f"under {burdens}; tried were {tried} s"
    return [Row(PART, CASE, OWN, figures, how if stable else f"none: {how}")]


def lease_of(row: Row) -> float:
    """Parse the lease in seconds from the end of a row's case: `… lease 5 s`."""
    return float(row.case.split()[-2])


def lost(row: Row) -> Iterable[Figure]:
    """Yield the row's figure for lost leaderships."""
    return (figure for figure in row.figures if figure.name == LOST)
