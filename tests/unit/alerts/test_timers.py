"""A problem's delay continues while a reload hides it, but begins again after a repair or a long gap."""

from dataclasses import replace

import pytest

from leader.alerts.timer_file import FILE_NAME, open_timer_file
from leader.alerts.timers import ProblemTimers
from leader.base.durations import HOUR_MS, MINUTE_MS, SECOND_MS
from leader.base.steps import run_at_once
from leader.model.cluster_state import ClusterState
from leader.model.node_cron import NodeCronSnapshot
from leader.problems.model import Problem
from tests.unit.display.problem_faults import FAULTS, SYNC, Cluster

DRIFT = Problem("drift", "", election="default")


def before_first_scan(state: ClusterState) -> ClusterState:
    """Let node b's agent have just been reloaded."""
    return replace(state, inventories={**state.inventories, "b": NodeCronSnapshot("b")})


def after_repair(state: ClusterState) -> ClusterState:
    """Give node b the crontabs of node a."""
    return replace(state, inventories={**state.inventories, "b": replace(state.inventories["a"], node="b")})


@pytest.mark.parametrize(
    ("distort", "gap_s", "is_listed"),
    [(before_first_scan, 30, True), (before_first_scan, 90, False), (after_repair, 30, False)],
    ids=["reload", "long gap", "repair"],
)
def test_delay_continues_only_across_a_short_gap_that_hides_the_problem(distort, gap_s, is_listed):
    """The crontabs differ for six minutes before the gap, and again after it."""
    cluster = Cluster([SYNC])
    FAULTS["drift"](cluster)
    state, engine = cluster.state("a"), cluster.machines["a"].engine
    for elapsed_s in range(0, 720, 15):
        uptime_ms, is_gap = HOUR_MS + elapsed_s * SECOND_MS, 360 <= elapsed_s < 360 + gap_s
        run_at_once(engine.update(distort(state) if is_gap else state, [], uptime_ms))
    assert (
        any(problem.kind == "drift" for problem in engine.report(state, [], uptime_ms).problems) == is_listed
    )


@pytest.mark.parametrize(
    ("scope", "downtime_ms", "damage", "has_passed"),
    [
        pytest.param("boot 1", SECOND_MS, "", True, id="reload"),
        pytest.param("boot 1", MINUTE_MS, "", False, id="long stop"),
        pytest.param("boot 2", SECOND_MS, "", False, id="other boot or cluster"),
        pytest.param("boot 1", SECOND_MS, '{"scope": "boot 1", "timers": [[1]]}', False, id="damaged"),
    ],
)
def test_next_agent_continues_only_recent_timers_of_its_scope(
    tmp_path, scope, downtime_ms, damage, has_passed
):
    """They count even before its first check."""
    old, new = (ProblemTimers(lambda _problem: None) for _ in range(2))
    for uptime_ms in (0, HOUR_MS):
        old.begin_check([DRIFT.key], (), uptime_ms)
    open_timer_file(tmp_path, "boot 1", old).flush()
    if damage:
        (tmp_path / FILE_NAME).write_text(damage)
    new.restore(open_timer_file(tmp_path, scope, new).load() or {})
    assert new.has_passed_delay(DRIFT, HOUR_MS + downtime_ms) == has_passed
    new.begin_check([DRIFT.key], (), HOUR_MS + downtime_ms)
    assert new.has_passed_delay(DRIFT, HOUR_MS + downtime_ms) == has_passed
