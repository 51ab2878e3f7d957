"""The notifications about a run that starts late, and the safeguard that shows whether one could."""

from dataclasses import replace

import pytest

from leader.alerts.messages import format_line
from leader.claims.gap import late_nonce_prefix
from leader.claims.runs import RunRecord, RunState
from leader.inventory.schedule import HOUR_MS, MINUTE_MS
from leader.job_history.history import JobHistoryEntry
from tests.simulation.alert_cluster import START_MS, AlertCluster, CronEntry
from tests.unit.alerts.test_engine import sent
from tests.unit.safeguards.examples import healthy_state, report_of, with_lines

KEY, TICK_MS = ("night", "default"), START_MS + 8 * MINUTE_MS
SETTING = {"catch_up_ms": HOUR_MS, "can_start_late": True, "has_launcher": True}


@pytest.fixture
def cluster() -> AlertCluster:
    """Run until the miss of 00:08 is recorded, but not yet notified."""
    cluster = AlertCluster([CronEntry("night", daily_at=8)])
    for name, snapshot in with_lines(cluster.state("a"), "abc", **SETTING).inventories.items():
        cluster.machines[name].inventory, cluster.machines[name].is_cron_hung = snapshot, True
    while KEY not in cluster.jobs:
        cluster.run(1)
    return cluster


def start_late(cluster: AlertCluster, state: RunState) -> None:
    """Record a late run that begins now."""
    nonce = f"{late_nonce_prefix(cluster.now_ms - TICK_MS)}x"
    run = JobHistoryEntry.from_record(RunRecord("night", nonce, state, "a", "default", 1, TICK_MS))
    cluster.jobs[KEY] = cluster.jobs[KEY].with_runs([run])


def test_miss_of_a_leader_that_has_died_since_is_recorded_without_the_drift_period() -> None:
    """It had the same line, so no rollout can explain the miss. Waiting would delay the late start."""
    cluster = AlertCluster([CronEntry("night", daily_at=8)])
    for machine in cluster.machines.values():
        machine.is_cron_hung = True
    cluster.run(6)
    cluster.power_off("a")
    cluster.run(2)
    assert cluster.calls == {("night", TICK_MS): ["missed"]}


@pytest.mark.parametrize("minutes", [0, 1])
def test_prompt_late_start_sends_one_message(cluster: AlertCluster, minutes: int) -> None:
    """An alert about the miss that was not sent yet is withdrawn."""
    assert sent(cluster, minutes) == []
    start_late(cluster, RunState.DONE)
    assert sent(cluster, 90) == ["late-start"]
    assert f"night missed its scheduled run, and started {2 + minutes}m late on a" in format_line(
        cluster.messages[0][1]
    )


def test_late_start_replaces_the_recovery_of_a_notified_miss(cluster: AlertCluster) -> None:
    """Neither its end nor another sender adds a message."""
    assert sent(cluster, 5) == ["missed"]
    start_late(cluster, RunState.RUNNING)
    assert sent(cluster, 5) == ["late-start"]
    cluster.finish("night")
    cluster.notifiers = "bc"
    assert sent(cluster, 90) == []


def test_failure_of_a_late_run_is_notified_at_once(cluster: AlertCluster) -> None:
    """It must not wait for the hourly reminder of the miss."""
    assert sent(cluster, 5) == ["missed"]
    start_late(cluster, RunState.FAILED)
    assert sorted(sent(cluster, 2)) == ["failed", "late-start"]


def test_interrupted_late_claim_is_not_reported_as_a_start(cluster: AlertCluster) -> None:
    """Its command may not have run."""
    start_late(cluster, RunState.INTERRUPTED)
    assert sent(cluster, 5) == ["interrupted"]


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "catch-up is on"),
        ({"has_launcher": False}, "catch-up is off: cron runs no launcher on b"),
        ({"can_start_late": False}, "catch-up is off: sync (:0) cannot start late on b"),
    ],
)
def test_catch_up_safeguard_names_the_node_that_could_not_start_a_line(changes: dict, expected: str) -> None:
    """The follower counts too, since it may lead after the outage."""
    state = with_lines(with_lines(healthy_state(), "ab", **SETTING), "b", **changes)
    assert report_of(state).safeguards[-1].describe() == expected


def test_catch_up_safeguard_is_off_with_an_older_candidate_and_absent_without_the_setting() -> None:
    """An older leader starts nothing late."""
    state = replace(with_lines(healthy_state(), "a", **SETTING), nodes_without_safeguards={"b"})
    assert report_of(state).safeguards[-1].describe() == "catch-up is off: an older version runs on b"
    assert "catch-up" not in [safeguard.name for safeguard in report_of(healthy_state()).safeguards]
