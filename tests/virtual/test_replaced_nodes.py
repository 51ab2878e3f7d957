"""A platform replaces crashed replicas under new names. The Redis servers are elsewhere."""

import pytest

from tests.virtual.alerting import expect_after, problem_kinds
from tests.virtual.harness.replicas import start_replica


def start_replicas(cluster, *names: str):
    """Start replicas without jobs, and let them become known."""
    replicas = [start_replica(cluster, name, "") for name in names]
    cluster.wait(seconds=30)
    return replicas


@pytest.mark.parametrize("was_deployed", [False, True], ids=["first replica", "after a deploy"])
def test_replacement_of_the_only_replica_sends_no_alert(cluster, was_deployed):
    """The new replica starts while the crashed one still looks alive."""
    cluster.start(names=())
    if was_deployed:
        previous, crashed = start_replicas(cluster, "previous", "crashed")
        previous.shut_down()
        cluster.wait(seconds=30)
    else:
        (crashed,) = start_replicas(cluster, "crashed")
    crashed.power_off()
    (new,) = start_replicas(cluster, "new")
    expect_after(cluster, 10)
    assert problem_kinds(new) == []


def test_one_replacement_for_two_crashed_replicas_alerts(cluster):
    """The group has lost its spare."""
    cluster.start(names=())
    for replica in start_replicas(cluster, "first", "second"):
        replica.power_off()
    start_replicas(cluster, "new")
    expect_after(cluster, 9.5, "no node can take over default from new")
