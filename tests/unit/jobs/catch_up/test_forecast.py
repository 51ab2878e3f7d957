"""What a node predicts for a missed run."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from leader.base import clock
from leader.base.durations import HOUR_MS
from leader.jobs.catch_up.planner import LateRunPlanner
from leader.membership.registry import NodeRegistry
from leader.model.inventory import CrontabInventory
from leader.model.node_cron import NodeCronSnapshot, NodeCronStatus
from tests.unit.jobs.catch_up.daily_job import DAILY, KEY, TICK_MS, entry, history_of


@pytest.mark.parametrize(
    ("changes", "outcome", "reason"),
    [
        ({}, "starts", ""),
        ({"has_synced": False, "is_owed": False}, "waits", "no majority"),
        ({"is_stale": True}, "waits", "not been scanned"),
        ({"term": 0}, "waits", "no node leads"),
        ({"doubt": "b may have started it"}, "waits", "b may have started it"),
        ({"cron_running": False}, "waits", "cron is not running"),
        ({"has_launcher": False}, "waits", "leader job catch-up"),
        ({"is_cancelled": True}, "stays-missed", "cancelled"),
        ({"is_owed": False}, "stays-missed", "new or changed"),
        ({"delay_ms": 7 * HOUR_MS}, "stays-missed", "max delay of 6h"),
    ],
)
def test_missed_run_is_given_up_only_for_a_lasting_reason(monkeypatch, changes, outcome, reason):
    """Each case changes the facts of a leader that can start the run an hour late."""
    fact = changes.get
    monkeypatch.setattr(clock, "wall_ms", lambda: TICK_MS + fact("delay_ms", HOUR_MS))
    status = NodeCronStatus(is_stale=fact("is_stale", False), cron_running=fact("cron_running", True))
    line = replace(DAILY, can_start_late=True, has_launcher=fact("has_launcher", True))
    node = NodeCronSnapshot("a", status, CrontabInventory(lines=(line,)))
    history = SimpleNamespace(
        has_synced=fact("has_synced", True),
        for_catch_up=lambda _: history_of(entry("missed", 1500)),  # cron calls after the scheduled time
        cancels_late_run=lambda *_: fact("is_cancelled", False),
    )
    planner = LateRunPlanner(
        "a",
        history=history,
        owed_lines=SimpleNamespace(owes=lambda *_: fact("is_owed", True), older_candidates=lambda _: ()),
        cluster=SimpleNamespace(
            inventories=lambda: {"a": node}, leading_term=lambda _: fact("term", 7), alive=lambda: {"a"}
        ),
        registry=NodeRegistry(),
        doubt=lambda _: fact("doubt", ""),
    )
    forecast = planner.forecast(KEY)
    assert (forecast.tick_ms, forecast.outcome) == (TICK_MS, outcome)
    assert reason in forecast.reason
