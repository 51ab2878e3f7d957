"""A replica of `leader cron` that takes long to stop, because a job is still running."""

import pytest

from tests.virtual.harness.replicas import begin_stop, start_replica

KEPT = "*/5 * * * * {user} LEADER_JOB=kept kept\n"
FREQUENT = "*/2 * * * * {user} LEADER_JOB=changed changed\n"
HOURLY = "55 * * * * {user} LEADER_JOB=changed changed\n"


def start_replicas(cluster, text: str = KEPT, names: str = "ab"):
    """Start replicas, and return the leader and the followers after their first runs."""
    cluster.start(names=[], launcher=True)
    for name in names:
        start_replica(cluster, name, text)
    cluster.wait_until("02:00:20")
    return cluster.leader(), *cluster.followers()


def test_long_stop_raises_no_alert_and_a_killed_replica_is_listed_as_silent(cluster):
    """Unlike an operator's pause, this one cannot have been forgotten."""
    old, other = start_replicas(cluster)
    begin_stop(old)
    cluster.wait(minutes=35)
    assert (other.problems(), cluster.alerts.received) == ([], [])
    old.power_off()
    cluster.wait(seconds=20)
    for output in (other.output_of("leader status"), other.terminal_output("leader status")):
        assert "silent" in output
        assert "paused" not in output


@pytest.mark.parametrize(
    ("before", "after"),
    [(FREQUENT, ""), ("", FREQUENT), (FREQUENT, HOURLY)],
    ids=["removed", "added", "rescheduled"],
)
def test_old_crontab_of_a_stopping_replica_raises_no_alert(cluster, before, after):
    """The stop outlasts the time for which crontabs may differ."""
    old, other = start_replicas(cluster, KEPT + before)
    new = [start_replica(cluster, name, KEPT + after) for name in "cd"]
    cluster.wait(seconds=10)
    begin_stop(other)
    other.shut_down()
    begin_stop(old)
    cluster.wait(minutes=18)
    assert [replica.problems() for replica in new] == [[], []]
    assert cluster.alerts.received == []
    assert len(cluster.job("kept").starts) == 4


def test_runs_that_a_stopping_last_replica_misses_are_reported(cluster):
    """Its crontab still counts while no other replica has one."""
    (old,) = start_replicas(cluster, names="a")
    begin_stop(old)
    cluster.wait(minutes=9)
    assert any("kept" in notification.jobs for notification in cluster.alerts.received)


def test_expiry_of_an_operators_pause_does_not_let_a_stopping_replica_lead(cluster):
    """It would call no job."""
    (old,) = start_replicas(cluster, names="a")
    begin_stop(old)
    old.output_of("leader pause --for 5s")
    cluster.wait(seconds=30)
    assert not old.leads()
