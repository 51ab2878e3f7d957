"""A leader with a full disk hands over, can be paused, and is reported."""

from dataclasses import replace

import pytest

from tests.virtual.origin_helpers import CRONTAB, leaders, start_on_external_servers, starts_within
from tests.virtual.service_helpers import count_terms

PREEMPTION = "[elections.default]\npreempt = true\npriority = {}\n"


def test_leader_hands_over_and_is_preferred_again_only_ten_minutes_after_the_repair(cluster):
    """The alert ends as soon as the disk has room."""
    cluster.start(CRONTAB, ())
    a, b = (
        cluster.add_machine(
            name, replace(cluster.settings, more=cluster.settings.more + PREEMPTION.format(priority))
        )
        for name, priority in (("a", 200), ("b", 100))
    )
    cluster.wait_until("01:56:20")
    assert leaders(cluster) == ["a"]
    a.is_disk_full = True
    assert starts_within(cluster, 3) == ["b"] * 3
    cluster.alerts.expect("the disk of a is full")
    assert b.run("leader health").result == 1

    a.is_disk_full = False
    assert starts_within(cluster, 10) == ["b"] * 10
    cluster.alerts.expect("resolved: the disk of a has room again")
    assert a.problems() == b.problems() == []
    assert starts_within(cluster, 3)[-1] == "a"


def test_jobs_continue_without_a_hand_over_if_all_disks_are_full(cluster):
    """No alert says that they have stopped."""
    machines = start_on_external_servers(cluster, "a", "b")
    cluster.wait(seconds=30)
    leader, terms = cluster.leader(), count_terms(cluster)
    for machine in machines:
        machine.is_disk_full = True
    assert starts_within(cluster, 3) == [leader.name] * 3
    assert count_terms(cluster) == terms
    cluster.alerts.expect("the disk of a is full", "the disk of b is full")
    assert leader.run("leader health").result == 1


def test_leader_with_a_dead_cron_hands_over_to_a_node_with_a_full_disk(cluster):
    """Jobs that write nothing succeed there."""
    start_on_external_servers(cluster, "a", "b")
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.is_disk_full = True
    cluster.wait_until("01:56:30")
    leader.cron.stop()
    cluster.wait(minutes=2)
    assert starts_within(cluster, 2) == [follower.name] * 2


def test_full_disk_is_reported_without_any_crontab(cluster):
    """Timers and services use the disk too."""
    a, b = start_on_external_servers(cluster, "a", "b", crontab="")
    a.is_disk_full = True
    cluster.wait(seconds=20)
    assert [problem.partition(":")[0] for problem in b.problems()] == ["the disk of a is full"]


@pytest.mark.stage("everyday", feature="step-down, pause and drain")
def test_pause_on_a_full_disk_lasts_until_a_restart_and_says_so(cluster):
    """The operator wants to work on that disk."""
    start_on_external_servers(cluster, "a", "b", crontab="")
    leader = cluster.leader()
    leader.is_disk_full = True
    for command in "leader pause", "leader pause --drain":
        output = leader.output_of(command)
        assert "or until its agent restarts" in output
        assert "the pause cannot be saved (No space left on device)" in output
        cluster.wait(seconds=2)
        assert cluster.leader() is not leader
        leader.resume()
    leader.pause()
    leader.restart_agent()
    assert leader.get("/v1/status")["pause"] is None
