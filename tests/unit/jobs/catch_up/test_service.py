"""The agent's check before it repeats an interrupted run."""

from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS
from leader.jobs.catch_up.planner import MissedRun
from leader.jobs.catch_up.service import SYSTEMD_STOP_TIMEOUT_MS, CatchUpService
from leader.model.run_details import RunTicket
from tests.unit.jobs.catch_up.test_late_run_selection import DAILY, KEY, TICK_MS, entry


@pytest.mark.parametrize(
    ("leader", "code", "ended_ms_ago", "obstacle"),
    [
        ("a", 143, SYSTEMD_STOP_TIMEOUT_MS - 1, "a may be shutting down"),
        ("a", 143, SYSTEMD_STOP_TIMEOUT_MS, ""),
        ("a", 0, 0, ""),
        ("b", 143, 0, ""),
    ],
)
def test_rerun_waits_on_a_node_that_may_be_shutting_down(monkeypatch, leader, code, ended_ms_ago, obstacle):
    """The run was interrupted on node a, and is known to have ended."""
    monkeypatch.setattr(clock, "wall_ms", lambda: TICK_MS + ended_ms_ago)
    service = SimpleNamespace(_history=SimpleNamespace(run_ticket=lambda *_: RunTicket(has_ended=True)))
    run, interrupted = MissedRun(KEY, TICK_MS, TICK_MS + HOUR_MS, leader, DAILY), entry("interrupted", 0)
    assert CatchUpService._rerun_obstacle(service, run, interrupted._replace(code=code)) == obstacle
