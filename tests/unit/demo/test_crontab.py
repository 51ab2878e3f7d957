"""Counting the demo's ticks that ran once, twice or not at all."""

from leader.demo.crontab import DemoJobRunLog, DemoRunTotals


def run_log(*lines: str) -> DemoJobRunLog:
    """Build a run log from these lines."""
    made = DemoJobRunLog()
    made.add(lines)
    return made


def test_tick_run_once_counts_as_run() -> None:
    """The node does not matter."""
    assert run_log("a 0", "a 1", "b 2").count(range(3)) == DemoRunTotals(
        ticks=3, runs=3, duplicates=0, missed=0
    )


def test_tick_run_on_two_nodes_counts_as_duplicate() -> None:
    """A single duplicate fails the demo."""
    both = run_log("a 0", "b 0")
    assert both.count(range(1)).duplicates == 1
    assert both.nodes(0) == ["a", "b"]


def test_tick_run_twice_on_one_node_counts_as_duplicate() -> None:
    """A duplicate need not involve two nodes."""
    assert run_log("a 0", "a 0").count(range(1)).duplicates == 1


def test_tick_without_run_counts_as_missed() -> None:
    """Only ticks in the requested range count."""
    assert run_log("a 5").count(range(4, 7)) == DemoRunTotals(ticks=3, runs=1, duplicates=0, missed=2)


def test_runs_are_counted_by_node() -> None:
    """Lines may be added in several batches."""
    made = run_log("a 0", "b 1")
    made.add(["a 2"])
    assert (made.runs_of("a"), made.runs_of("b"), made.runs_of("c")) == (2, 1, 0)
