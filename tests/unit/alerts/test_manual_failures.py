"""A manual run's failure sends no notification if the job succeeds before the alert is sent."""

import pytest

from leader.model.gap import MANUAL_NONCE_PREFIX
from leader.model.job_history import JobHistory, JobHistoryEntry
from leader.model.runs import MAX_STORED_RUNS
from tests.simulation.alert_cluster import AlertCluster
from tests.unit.alerts.cluster_steps import sent

KEY = "pay", "default"


@pytest.fixture
def cluster():
    """Provide a cluster without crontabs."""
    return AlertCluster([])


def run_manually(cluster, *states):
    """Record manual runs that follow this minute's check."""
    for at_ms, state in enumerate(states, cluster.now_ms + 50_000):
        run = JobHistoryEntry(f"{MANUAL_NONCE_PREFIX}{at_ms}", state, "a", 1, at_ms, at_ms, gap_ms=0)
        cluster.jobs[KEY] = cluster.jobs.get(KEY, JobHistory(KEY)).with_runs([run])


def test_manual_failure_that_heals_between_two_checks_sends_nothing(cluster):
    """No check sees the job fail."""
    run_manually(cluster, "failed", "done")
    assert sent(cluster, 5) == []


def test_manual_failure_that_heals_while_its_alert_waits_sends_nothing(cluster):
    """A later one that lasts gets its alarm and its recovery."""
    for state, minutes, expected in (
        ("failed", 1, []),
        ("done", 5, []),
        ("failed", 2, ["failed"]),
        ("done", 2, ["recovered"]),
    ):
        run_manually(cluster, state)
        assert sent(cluster, minutes) == expected


@pytest.mark.parametrize("attempts", [1, MAX_STORED_RUNS])
def test_healed_manual_failure_does_not_hide_a_scheduled_one(cluster, attempts):
    """Many attempts push the scheduled run out of the history."""
    cluster.is_receiver_up = False
    cluster.record("pay", "failed", cluster.now_ms)
    for states in (["failed"] * attempts, ["done"]):
        cluster.run(1)
        run_manually(cluster, *states)
    cluster.is_receiver_up = True
    assert sent(cluster, 5) == ["failed recovered"]
