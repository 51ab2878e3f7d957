"""When the demo stops waiting for its scheduled runs."""

from types import SimpleNamespace

import pytest

from leader.admin.demo.chapters import (
    check_ticks,
    kill_majority,
    log_outcomes,
    restore_majority,
    wait_for_runs,
)
from leader.admin.demo.crontab import summarize_ticks
from leader.admin.demo.stage import DemoCheckError, ObservedLeader
from leader.display.demo import DemoTick


@pytest.mark.parametrize(
    ("tick", "is_decided"),
    [
        pytest.param(DemoTick(["a"], has_active_call=True), True, id="started"),
        pytest.param(DemoTick([]), True, id="lost"),
        pytest.param(DemoTick([], has_active_call=True), False, id="waiting"),
    ],
)
def test_wait_for_runs_ends_when_each_has_started_or_is_lost(tick, is_decided):
    """A crash loses a run only rarely, and the demo must then explain that instead of timing out."""
    checks = []
    cluster = SimpleNamespace(
        crontab=SimpleNamespace(ticks=lambda numbers: [tick for _ in numbers]),
        wait_until=lambda _what, condition, _timeout_ms: checks.append(condition()),
    )
    wait_for_runs(cluster, range(2))
    assert checks == [is_decided]


LEADER = ObservedLeader("node-1", 7)
ON_LEADER, LOST, WAITING = DemoTick(["node-1"]), DemoTick([]), DemoTick([], has_active_call=True)


class ScriptedCluster:
    """A cluster with these scheduled runs. Each wait for runs starts those that are waiting."""

    def __init__(self, *ticks: DemoTick) -> None:
        self.runs, self.lines, self.conditions, self.faults = list(ticks), [], [], {}
        self.crontab, self.started = self, len(ticks)
        self.log, self.inject_fault, self.heal = self.lines.append, self.faults.__setitem__, self.faults.clear

    def ticks(self, numbers: range) -> list[DemoTick]:
        return [self.runs[number] for number in numbers]

    def totals(self, first: int):
        return summarize_ticks(self.runs[first:])

    def leader(self):
        return None if self.faults else LEADER

    wait_for_leader = leader

    def same_leader_check(self, _leader):
        return None

    def wait_until(self, description, condition, _timeout_ms, **_options):
        """Let one more run become due at a time, until the condition holds."""
        if description == "the waiting runs":
            self.runs = [ON_LEADER if run == WAITING else run for run in self.runs]
        while not (result := condition()):
            self.runs.append(WAITING if self.faults else ON_LEADER)
            self.started += 1
        return result


def test_check_waits_for_enough_runs_and_accepts_only_those_on_the_leader():
    """A run that is still waiting gets its chance first."""
    assert check_ticks(ScriptedCluster(LOST, WAITING), LEADER, first=1, ticks=3) == 3
    for wrong in (LOST, DemoTick(["node-2"]), DemoTick(["node-1", "node-1"])):
        with pytest.raises(DemoCheckError, match="not on node-1"):
            check_ticks(ScriptedCluster(wrong), LEADER, first=0, ticks=1)


@pytest.mark.parametrize(("second", "started", "lines"), [(ON_LEADER, 2, 1), (LOST, 1, 3)])
def test_outcomes_explain_a_lost_run(second, started, lines):
    """The explanation takes two more lines."""
    cluster = ScriptedCluster(WAITING, second)
    log_outcomes(cluster, 0)
    assert (cluster.lines[0], len(cluster.lines)) == (f"of 2 runs due meanwhile, {started} started", lines)


def test_runs_wait_without_a_majority_and_start_when_it_returns():
    """The count begins at the first waiting run, and includes one that is due afterwards."""
    cluster = ScriptedCluster(DemoTick(["node-1"], has_active_call=True), LOST)
    kill_majority(cluster)
    assert (cluster.runs[2:], list(cluster.faults)) == ([WAITING, WAITING], ["a", "b", "c"])
    restore_majority(cluster)
    assert cluster.lines[-1] == "of 3 runs due meanwhile, 3 started"
