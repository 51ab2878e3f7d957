"""How the benchmark of scheduled runs counts losses, and that the guide shows its data."""

from tests.benchmarks.results import HERE, load_step
from tests.benchmarks.ticks import COLUMNS, build_rows, format_table
from tests.benchmarks.ticks_cron import IS_LEADER, LOCK, ONCE, RunOutcome
from tests.benchmarks.ticks_faults import FAULTS, NO_FAULT
from tests.support.pages import GUIDE


def test_warning_about_a_run_that_started_once_is_no_reported_loss() -> None:
    """Otherwise a false alarm would make up for a loss that nobody reported."""
    runs = {
        ONCE: [(1, False), (1, False), (1, True)],
        IS_LEADER: [(0, False), (2, True), (1, True)],
        LOCK: [(0, False), (0, False), (1, False)],
    }
    rows = build_rows([RunOutcome(NO_FAULT, guard, *run) for guard in runs for run in runs[guard]])
    assert format_table(rows).endswith("| none | 3 | none | 1 missed, 1 twice (1 reported) | 2 missed |")


def test_guide_shows_the_measured_table_with_its_version_and_false_alarms() -> None:
    """A new measurement must update the guide, and no fault may be left out."""
    found = load_step(HERE, "ticks")
    assert found is not None
    run, rows = found
    page = (GUIDE / "measurements.md").read_text()
    assert {row.case for row in rows} >= {fault.name for fault in FAULTS}
    assert f"\n{format_table(rows)}\n\n" in page
    assert f"version {run.versions.split()[1]} " in page
    figures = (figure for row in rows if row.who == COLUMNS[IS_LEADER] for figure in row.figures)
    false_alarms = sum(figure.value for figure in figures if figure.name == "false alarms")
    assert f"{false_alarms:g} runs that had started once" in page
