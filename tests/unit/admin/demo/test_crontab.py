"""Counting the demo's scheduled runs that started once, twice or not at all."""

import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from leader.admin.demo.crontab import DemoCronScheduler, summarize_ticks
from leader.base.durations import SECOND_NS
from leader.display.demo import DemoRunTotals, DemoTick
from tests.support.polling import until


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


def test_each_tick_calls_every_node_and_waits_while_a_call_is_active(tmp_path: Path, monkeypatch) -> None:
    """The calls only wait for a signal. The second tick would be due an hour later."""
    command = [sys.executable, "-S", "-c", "import signal; signal.pause()"]
    monkeypatch.setattr("leader.admin.demo.crontab.leader_once_command", lambda: command)
    monkeypatch.setattr("leader.admin.demo.crontab.TICK_NS", 3600 * SECOND_NS)
    scheduler = DemoCronScheduler([SimpleNamespace(name="a", socket="unused")], tmp_path / "ticks")
    scheduler.start(group=0)
    try:
        until(lambda: scheduler.started, "the first tick")
        assert scheduler.totals() == DemoRunTotals(due=1, ran_once=0, waiting=1, lost=0, ran_twice=0)
    finally:
        scheduler.stop()
    assert scheduler.totals() == DemoRunTotals(due=1, ran_once=0, waiting=0, lost=1, ran_twice=0)
