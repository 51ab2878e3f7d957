"""The notifications about a run that starts late, and the safeguard that shows whether one could."""

from dataclasses import replace

import pytest

from leader.alerts.messages import format_line
from leader.base.durations import DAY_MS, HOUR_MS, MINUTE_MS
from leader.display.verdict import describe_problem
from leader.jobs.catch_up.owed_lines import fingerprint
from leader.jobs.catch_up.selection import latest_miss
from leader.model.cluster_state import ClusterState, NodeConditions
from leader.model.gap import late_nonce_prefix
from leader.model.inventory import CrontabInventory, CrontabIssue
from leader.model.job_history import JobHistoryEntry
from leader.model.job_status import LateRunForecast, LateRunOutcome
from leader.model.node_cron import NodeCronSnapshot
from leader.model.runs import JobKey, RunRecord, RunState
from leader.model.schedule import Schedule
from leader.problems.kinds import ProblemKind
from leader.problems.problem_rules import find_problems
from tests.simulation.alert_cluster import START_MS, AlertCluster, CronEntry
from tests.unit.alerts.cluster_steps import sent
from tests.unit.problems.safeguard_examples import (
    UNRESOLVED,
    healthy_state,
    report_of,
    with_lines,
    with_node,
    with_scan_errors,
)

KEY, TICK_MS = ("night", "default"), START_MS + 8 * MINUTE_MS
SETTING = {"catch_up_ms": HOUR_MS, "can_start_late": True, "has_launcher": True}
HOURLY = Schedule("0 * * * *", minutes=1)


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


def set_forecast(cluster: AlertCluster, outcome: str, reason: str = "") -> None:
    """Give every node this forecast while the job's latest run is missed."""

    def forecast(key: JobKey) -> LateRunForecast | None:
        miss = latest_miss(cluster.jobs[key])
        return miss and LateRunForecast(*key, miss.tick_ms, outcome, reason)

    cluster.overrides["late_run_forecast"] = forecast


def test_run_that_starts_within_five_minutes_sends_only_the_late_start(cluster: AlertCluster) -> None:
    """The problem is listed meanwhile."""
    set_forecast(cluster, LateRunOutcome.STARTS)
    assert sent(cluster, 4) == []
    (problem,) = find_problems(cluster.state("b"))
    assert "it will start late" in describe_problem(problem, cluster.now_ms)
    start_late(cluster, RunState.DONE)
    assert sent(cluster, 90) == ["late-start"]


def test_waiting_run_is_alerted_after_five_minutes_with_its_reason(cluster: AlertCluster) -> None:
    """A change of the reason or of the sender does not restart the delay."""
    set_forecast(cluster, LateRunOutcome.STARTS)
    assert sent(cluster, 3) == []
    set_forecast(cluster, LateRunOutcome.WAITS, "c may have started it")
    cluster.notifiers = "bc"
    assert (sent(cluster, 2), sent(cluster, 1)) == ([], ["missed"])
    ((_, notification),) = cluster.messages
    assert "it is waiting to start late, because c may have started it" in format_line(notification)
    assert cluster.summaries[-1] == "prod: night missed a run and may start late"


def test_run_that_stays_missed_is_alerted_without_the_delay(cluster: AlertCluster) -> None:
    """Only the minute for batching remains."""
    set_forecast(cluster, LateRunOutcome.STAYS_MISSED, "its max delay of 1h has passed")
    assert sent(cluster, 2) == ["missed"]
    assert "it will not start late, because its max delay" in format_line(cluster.messages[0][1])
    assert cluster.summaries[-1] == "prod: night missed a run and will not start late"


def test_changing_forecast_sends_no_further_notification(cluster: AlertCluster) -> None:
    """Neither does a sender without forecasts, such as a node of version 0.3."""
    set_forecast(cluster, LateRunOutcome.WAITS, "no node leads")
    assert sent(cluster, 6) == ["missed"]
    for outcome, senders in zip(LateRunOutcome, ("bc", "c", "abc"), strict=True):
        del cluster.overrides["late_run_forecast"]
        cluster.notifiers = senders
        assert sent(cluster, 10) == []
        set_forecast(cluster, outcome, f"of {outcome}")
        assert sent(cluster, 70) == []


def test_notification_has_the_forecast_at_the_time_of_its_delivery(cluster: AlertCluster) -> None:
    """The stored alert still has the first one."""
    set_forecast(cluster, LateRunOutcome.STAYS_MISSED, "c runs an older version")
    assert sent(cluster, 1) == []
    set_forecast(cluster, LateRunOutcome.STARTS)
    assert sent(cluster, 1) == ["missed"]
    assert "it will start late" in format_line(cluster.messages[0][1])
    assert cluster.summaries[-1] == "prod: night missed a run and will start late"


@pytest.mark.stage("virtual")  # needs several seconds of CPU
def test_miss_waits_for_its_late_start_although_yesterdays_alert_is_open(cluster: AlertCluster) -> None:
    """Otherwise the reminder would report it at once."""
    set_forecast(cluster, LateRunOutcome.STAYS_MISSED, "its max delay of 1h has passed")
    assert sent(cluster, DAY_MS // MINUTE_MS - 1) == ["missed"]
    while len(cluster.jobs[KEY].runs) == 1:
        cluster.run(1)
    set_forecast(cluster, LateRunOutcome.STARTS)
    assert (sent(cluster, 5), sent(cluster, 1)) == ([], ["missed"])


def test_miss_without_catch_up_has_no_forecast(cluster: AlertCluster) -> None:
    """Other failures count the failed runs in the same field."""
    cluster.record("night", "done", TICK_MS - DAY_MS)
    (problem,) = find_problems(cluster.state("b"))
    assert (problem.kind, problem.forecast) == (ProblemKind.MISSED, "")


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, "catch-up is on"),
        ({"has_launcher": False}, "catch-up is off: cron runs no launcher on b"),
        ({"can_start_late": False}, "catch-up is off: sync (:0) cannot start late on b"),
        (
            {"schedule": Schedule()},
            "catch-up is off: sync (:0) is due every minute, so it cannot start late on b",
        ),
        (
            {"catch_up_ms": MINUTE_MS},
            "catch-up is off: sync (:0) allows a delay of at most a minute, so it cannot start late on b",
        ),
        ({"schedule": Schedule("* 2 * * *", hours=1 << 2)}, "catch-up is on"),
        ({"schedule": Schedule("* * * * 1", days_of_week=1 << 1)}, "catch-up is on"),
    ],
)
def test_catch_up_safeguard_names_the_node_that_could_not_start_a_line(changes: dict, expected: str) -> None:
    """The follower counts too, since it may lead after the outage."""
    state = with_lines(with_lines(healthy_state(), "ab", **SETTING, schedule=HOURLY), "b", **changes)
    assert report_of(state).safeguards[-1].describe() == expected


CATCHING_UP = replace(
    with_lines(healthy_state(), "ab", **SETTING, schedule=HOURLY), line_fingerprint=fingerprint
)


def with_inventory(inventory: CrontabInventory | None) -> ClusterState:
    """Replace the follower's inventory."""
    inventories = {**CATCHING_UP.inventories, "b": NodeCronSnapshot("b", inventory=inventory)}
    return replace(CATCHING_UP, inventories=inventories)


NO_CRONTAB = with_inventory(CrontabInventory())
ERASURES = {
    "no crontab": (NO_CRONTAB, "is off: late runs can be cancelled, because the crontab is missing on b"),
    "observer": (with_node(NO_CRONTAB, "b", priority={"default": 0}), "is on"),
    "lines only on an observer": (with_node(NO_CRONTAB, "a", priority={"default": 0}), "is on"),
    "no setting": (
        with_lines(CATCHING_UP, "b", catch_up_ms=0),
        "is off: the catch-up line of sync is missing or differs on b",
    ),
    "other schedule": (
        with_lines(CATCHING_UP, "b", schedule=Schedule("1 * * * *", minutes=2)),
        "is off: the catch-up line of sync is missing or differs on a, b",
    ),
    "failed scan": (
        with_scan_errors(CATCHING_UP, "b", CrontabIssue("failed")),
        "is off: the crontab scan is unreliable on b",
    ),
    "incomplete scan": (with_scan_errors(CATCHING_UP, "b", UNRESOLVED), "is on"),
    "failed inventory": (
        replace(with_inventory(None), conditions={"b": NodeConditions(failed_features=("inventory",))}),
        "is off: the feature inventory is down on b",
    ),
    "no scan": (with_inventory(None), "is unknown: the crontabs have not been scanned on b"),
}


@pytest.mark.parametrize("case", ERASURES)
def test_catch_up_safeguard_names_the_candidate_that_would_erase_a_line(case: str) -> None:
    """It needs to lead only for a moment (rule R12)."""
    state, expected = ERASURES[case]
    assert report_of(state).safeguards[-1].describe() == f"catch-up {expected}"


def test_catch_up_safeguard_is_off_with_an_older_candidate_and_absent_without_the_setting() -> None:
    """An older leader starts nothing late."""
    state = replace(CATCHING_UP, unsupported_nodes={"b"})
    assert report_of(state).safeguards[-1].describe() == "catch-up is off: an older version runs on b"
    assert "catch-up" not in [safeguard.name for safeguard in report_of(healthy_state()).safeguards]
