"""Rendering of RESULTS.md from the recorded figures; `published` selects the rows."""

from collections.abc import Iterator, Sequence

from tests.benchmarks.plan import PLAN, minutes_of
from tests.benchmarks.published import FIGURE_FORMATS, PUBLISHED_ROWS, SECTIONS, PublishedRow, Section
from tests.benchmarks.rows import OWN, Figure, Row, number
from tests.benchmarks.runs import Run

FULL_RUN_MINUTES = int(round(sum(minutes_of(group, quick=False) for group in PLAN), -1))
TEMPLATE = """\
# Benchmarks

This page has the speed and the resource use of `leader`, beside etcd, a Redis lock and `flock` where they do
the same work. [FAULT_RUNS.md](FAULT_RUNS.md) counts the runs that are missed or repeated under faults.

{setup}

All nodes and servers run on that one machine, without a network between them. Unless a row says otherwise,
times are medians, memory is resident size, and CPU is a share of one core. "Samples" is the number of
repetitions, or the time for which a row was observed.

`make bench` takes about {minutes} minutes, stores all figures in `data/`, and writes this page. It needs
root, and the Debian packages etcd-server, etcd-client, nftables and apache2-utils. `RESUME=1` continues an
interrupted run, provided that the machine and the product's code are the same.

![Bar charts of the main comparisons](results.svg)

{sections}
"""


def page(runs: Sequence[Run], rows: Sequence[Row]) -> str:
    """Render the whole page."""
    steps = {run.step for run in runs}
    sections = [_section(section, steps, rows) for section in SECTIONS]
    return TEMPLATE.format(
        setup="\n".join([*_environment(runs), *_warnings(runs)]),
        minutes=FULL_RUN_MINUTES,
        sections="\n\n".join(filter(None, [*sections, _other_missed_goals(rows)])),
    )


def _section(section: Section, steps: set[str], rows: Sequence[Row]) -> str:
    """Render a section, or nothing if none of its rows was measured. Without peers, it has no such column."""
    lines = [_cells(entry, rows) for entry in section.rows if entry.step in steps]
    lines = [cells for cells in lines if cells]
    if not lines:
        return ""
    has_peers = any(peers for _, _, peers, *_ in lines)
    header = ["Measurement", OWN if has_peers else "Result", "Others", "Goal", "Samples"]
    table = [header, ["---"] * len(header), *lines]
    if not has_peers:
        table = [[label, result, *rest] for label, result, _, *rest in table]
    return "\n".join([f"## {section.title}", "", *map(_line, table), "", section.notes])


def _cells(entry: PublishedRow, rows: Sequence[Row]) -> list[str]:
    """Return the label, result, peers, goals and sample size; nothing if the case was not recorded."""
    matches = [row for row in rows if row.case == entry.case]
    own = next((row for row in matches if row.who == OWN), None)
    if own is None:
        return []
    peers = "; ".join(f"{row.who}: {_values(entry, row)}" for row in matches if row is not own)
    goals = "; ".join(_goal(figure) for figure in _figures(entry, own) if figure.reached is not None)
    return [entry.label, _values(entry, own), peers, goals, _samples(entry, own)]


def _samples(entry: PublishedRow, row: Row) -> str:
    recorded = (_quantity(figure).removesuffix(" times") for figure in row.figures if figure.name == "of")
    return next(recorded, entry.samples)


def _line(cells: Sequence[str]) -> str:
    return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"


def _figures(entry: PublishedRow, row: Row) -> list[Figure]:
    return [figure for figure in row.figures if figure.name in entry.figures]


def _values(entry: PublishedRow, row: Row) -> str:
    return ", ".join(_explained(figure, _quantity(figure)) for figure in _figures(entry, row)) or row.how


def _quantity(figure: Figure) -> str:
    value = number(figure.value)
    if figure.reached is False and figure.most and value == number(figure.most):
        value = f"{figure.value:,.3f}"  # 1.104 misses a goal of 1.1, and must not be shown as 1.1
    return f"{value} {figure.unit}".strip()


def _goal(figure: Figure) -> str:
    return f"{_explained(figure, figure.bound)}: {'met' if figure.reached else '**missed**'}"


def _explained(figure: Figure, text: str) -> str:
    return FIGURE_FORMATS.get(figure.name, "{}").format(text)


def _other_missed_goals(rows: Sequence[Row]) -> str:
    """List the missed goals of figures that have no row, so that the choice of rows hides no bad result."""
    published = {(entry.case, name) for entry in PUBLISHED_ROWS for name in entry.figures}
    items = [
        f"- {row.case}: {figure}, with a goal of {figure.bound}"
        for row in rows
        for figure in row.figures
        if figure.reached is False and (row.case, figure.name) not in published
    ]
    return "\n".join(["## Other missed goals", "", *items]) if items else ""


def _environment(runs: Sequence[Run]) -> Iterator[str]:
    """Say on what the figures were measured. If that differs between steps, name each step."""
    steps: dict[tuple[str, str, int], list[str]] = {}
    for run in runs:
        steps.setdefault((run.machine, run.versions, run.lease_s), []).append(run.step)
    if len(steps) == 1:
        ((machine, versions, lease_s),) = steps
        yield "All figures were measured on one commit and one machine:\n"
        yield f"- Software: {versions}"
        yield f"- Machine: {machine}"
        yield f"- Lease: {lease_s} s, which `leader setup` writes, unless a row names another"
        return
    yield "**The steps were not all measured alike**, so compare figures only within a row:\n"
    for (machine, versions, lease_s), names in steps.items():
        yield f"- {', '.join(names)}: {machine}; {versions}; a {lease_s} s lease, unless a row names another"


def _warnings(runs: Sequence[Run]) -> Iterator[str]:
    warnings = {
        "Measured with few repetitions (`QUICK=1`)": [run.step for run in runs if run.quick],
        "Failed, so figures are missing": [run.step for run in runs if not run.is_complete],
    }
    return (f"- {title}: {'; '.join(steps)}" for title, steps in warnings.items() if steps)
