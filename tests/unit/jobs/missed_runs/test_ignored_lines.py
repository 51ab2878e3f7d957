"""The runs of an ignored file are missed, and those that started without their guard are not."""

from dataclasses import replace

import pytest

from leader.base.durations import HOUR_MS, MINUTE_MS
from leader.base.steps import run_at_once
from leader.jobs.cron_failover.call_pattern import JobCallPattern
from leader.jobs.cron_failover.waiting_calls import SharedCallRule, WaitingCall
from leader.jobs.history.records import record_key
from leader.jobs.missed_runs.line_history import LineHistory, with_ignored_lines
from leader.model.inventory import DRIFT_MINUTES, CrontabInventory, CrontabIssue
from leader.model.node_cron import NodeCronSnapshot
from tests.simulation.alert_cluster import CronEntry
from tests.support.broken_crontabs import (
    SECOND_SHELL,
    TYPO,
    WRONG_MODE,
    break_file,
    cluster_with_file,
    forget_earlier_scans,
)
from tests.unit.jobs.missed_runs import states

SYNC, PAY = CronEntry("sync", 1), CronEntry("pay", daily_at=4)
"""A new cluster is in minute 3, so `pay` has never run and is due next."""
KEY = "sync", "default"


def missed(cluster, job: str) -> int:
    """Count a job's missed runs."""
    return sum("missed" in states for (name, _), states in cluster.calls.items() if name == job)


@pytest.mark.parametrize("cause", [TYPO, WRONG_MODE], ids=lambda cause: cause.code)
def test_runs_of_an_ignored_file_are_missed_after_two_minutes(cause):
    """That includes the first minute, and needs no history."""
    cluster = cluster_with_file([SYNC, PAY])
    break_file(cluster, "ab", cause)
    cluster.line_histories.clear()
    cluster.run(3)
    assert (missed(cluster, "sync"), missed(cluster, "pay")) == (1, 1)
    assert not cluster.machines["a"].inventory.has_lines("default")


def test_runs_before_a_repair_are_missed_after_two_minutes():
    """By then, the lines look new."""
    cluster = cluster_with_file([SYNC, PAY])
    break_file(cluster, "ab", TYPO)
    cluster.run(1)
    cluster.install("ab", [SYNC, PAY])
    cluster.run(2)
    assert missed(cluster, "pay") == 1
    cluster.install("ab", [SYNC, PAY, CronEntry("other", 5)])
    assert not cluster.machines["a"].inventory.interrupted_lines


@pytest.mark.parametrize(("has_line_history", "expected"), [(True, 1), (False, 0)])
def test_restarted_agents_count_only_lines_that_the_cluster_remembers(has_line_history, expected):
    """A job that has run is remembered by its history. Any other line may never have been loaded."""
    cluster = cluster_with_file([SYNC, CronEntry("pay", daily_at=6)])
    break_file(cluster, "ab", TYPO)
    forget_earlier_scans(cluster)
    if not has_line_history:
        cluster.line_histories.clear()
    cluster.run(6)
    assert missed(cluster, "sync")
    assert missed(cluster, "pay") == expected


@pytest.mark.parametrize(("broken", "expected"), [("ab", 1), ("b", 0)])
def test_job_that_vanished_from_an_ignored_file_is_missed_only_on_the_leader(broken, expected):
    """A leader with a valid file shows that the job was removed on purpose."""
    cluster = cluster_with_file([SYNC, PAY])
    break_file(cluster, broken, TYPO, unreadable="pay")
    if "a" not in broken:
        cluster.install("a", [SYNC])
    cluster.run(DRIFT_MINUTES + 3)
    assert missed(cluster, "pay") == expected


@pytest.mark.parametrize("cause", [WRONG_MODE, SECOND_SHELL], ids=lambda cause: cause.code)
def test_job_of_a_broken_file_is_not_removed_even_if_an_older_agent_says_so(cause):
    """Such an agent sees complete scans without the job."""
    cluster = cluster_with_file([SYNC])
    break_file(cluster, "ab", cause)
    cluster.run(1)
    table = cluster.removed_jobs._table
    assert not table.get(record_key(KEY))
    table.put(record_key(KEY), value=True)
    assert not cluster.state("a").is_removed(cluster.jobs[KEY])


def test_runs_that_the_leader_started_without_a_guard_are_not_missed():
    """Neither the follower's calls nor its schedule count, also after the repair."""
    cluster = cluster_with_file([SYNC, PAY])
    break_file(cluster, "a", SECOND_SHELL)
    cluster.run(DRIFT_MINUTES + 3)
    cluster.install("a", [SYNC, PAY])
    cluster.run(DRIFT_MINUTES + 3)
    assert (missed(cluster, "sync"), missed(cluster, "pay")) == (0, 0)


def test_unguarded_line_of_a_dead_node_excuses_no_run():
    """Its last scan stays in the registry."""
    cluster = cluster_with_file([SYNC])
    break_file(cluster, "b", SECOND_SHELL)
    cluster.power_off("b")
    cluster.machines["a"].is_cron_hung = True
    cluster.run(3)
    assert missed(cluster, "sync") == 1


def test_unguarded_period_lasts_from_before_the_first_scan_until_the_repair():
    """An edit in between does not restart it, and it is forgotten after an hour."""
    cluster = cluster_with_file([SYNC])
    machine, since_ms = cluster.machines["a"], cluster.now_ms + 40_000
    break_file(cluster, "a", SECOND_SHELL)
    node = machine.inventory
    machine.inventory = node.updated(replace(node.status, changed_ms=since_ms + MINUTE_MS), node.inventory)
    cluster.now_ms += 5 * MINUTE_MS
    cluster.install("a", [SYNC])
    until_ms = cluster.now_ms + 50_000
    times = since_ms - 1, since_ms, until_ms, until_ms + 1
    assert [machine.inventory.ran_unguarded(KEY, at_ms) for at_ms in times] == [False, True, True, False]
    cluster.now_ms += HOUR_MS
    cluster.install("a", [])
    assert not machine.inventory.unguarded_periods


@pytest.mark.parametrize("is_cron_running", [True, False])
def test_leader_with_unguarded_lines_stays_while_its_cron_runs(is_cron_running):
    """A node that is known to have no lines hands over."""
    cluster = cluster_with_file([SYNC])
    break_file(cluster, "a", SECOND_SHELL)
    node = cluster.machines["a"].inventory
    node = replace(node, status=replace(node.status, cron_running=is_cron_running))
    assert node.has_lines("default") is (None if is_cron_running else False)
    assert node.has_lines("other") is False
    assert node.ran_unguarded(KEY, cluster.now_ms + MINUTE_MS) is is_cron_running


@pytest.mark.parametrize(("installed_s", "applies"), [(-5, True), (5, False)])
def test_waiting_call_is_no_evidence_if_the_line_came_after_the_minute_began(installed_s, applies):
    """The version before it may have started the job."""
    cluster = cluster_with_file([SYNC])
    minute_ms, caller = cluster.now_ms, cluster.machines["b"].inventory
    own = replace(caller, status=replace(caller.status, changed_ms=minute_ms + installed_s * 1000))
    shared_ms = minute_ms - MINUTE_MS
    call, pattern = WaitingCall("sync", minute_ms + 1000, shared_ms), JobCallPattern(shared_ms, shared_ms)
    assert SharedCallRule("default", own, caller).applies(call, pattern, is_running=False) is applies


@pytest.mark.parametrize(
    ("ignored", "interrupted", "jobs", "counts"),
    [
        pytest.param([states.PAY], {}, states.history(-60), True, id="cron has run it"),
        pytest.param([states.PAY], {}, states.history(-60, in_crontab=False), False, id="a timer has run it"),
        pytest.param([], {states.PAY: states.LONG_AGO_MS}, {}, True, id="vanished from the file"),
    ],
)
def test_stopped_line_counts_if_the_node_or_the_history_shows_that_cron_ran_it(
    ignored, interrupted, jobs, counts
):
    """A node without a scan is left as it is."""
    inventory = CrontabInventory(ignored_files=(CrontabIssue("malformed"),), ignored_lines=tuple(ignored))
    leader = NodeCronSnapshot("a", inventory=inventory, interrupted_lines=interrupted)
    state = states.state_at(2, leader, NodeCronSnapshot("b"), jobs=jobs)
    nodes = run_at_once(with_ignored_lines(state, "default", LineHistory({}))).inventories
    assert (nodes["a"].lines(), nodes["b"]) == ([states.PAY] * counts, NodeCronSnapshot("b"))
