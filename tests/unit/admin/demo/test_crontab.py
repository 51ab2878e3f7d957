"""Counting the demo's scheduled runs that started once, twice or not at all."""

from pathlib import Path

import pytest

from leader.admin.demo.crontab import DemoCronScheduler, summarize_ticks
from leader.display.demo import DemoRunTotals, DemoTick


@pytest.mark.parametrize(
    ("tick", "counts"),
    [
        (DemoTick(["a"]), (1, 0, 0, 0)),
        (DemoTick(["a"], has_active_call=True), (1, 0, 0, 0)),
        (DemoTick([], has_active_call=True), (0, 1, 0, 0)),
        (DemoTick([]), (0, 0, 1, 0)),
        (DemoTick(["a", "b"]), (0, 0, 0, 1)),
        (DemoTick(["a", "a"]), (0, 0, 0, 1)),
    ],
)
def test_run_counts_as_exactly_one_outcome(tick: DemoTick, counts: tuple[int, int, int, int]) -> None:
    """It ran once, waits, is lost or ran twice. It waits only while a call can still start it."""
    assert summarize_ticks([tick]) == DemoRunTotals(1, *counts)


def test_runs_are_read_from_complete_lines(tmp_path: Path) -> None:
    """A line that is still being written counts once it is complete."""
    file = tmp_path / "ticks"
    scheduler = DemoCronScheduler([], file)
    file.write_text("a,0\nb,")
    assert scheduler.ticks(range(2)) == [DemoTick(("a",)), DemoTick(())]
    file.write_text(file.read_text() + "1\n")
    assert scheduler.ticks(range(2)) == [DemoTick(("a",)), DemoTick(("b",))]
