"""Plain lines with a test before the guard, with `LEADER_OVERLAP=skip`, or with `flock -n`."""

import pytest

from tests.virtual.agent_views import TWO_NODES
from tests.virtual.failover import missed_minutes

AFTER_TEST = "* * * * * root test -e /run/ready && leader is-leader && report\n"


def start(cluster, crontab):
    """Return the leader and the follower, after the run of 01:56."""
    cluster.start(crontab, TWO_NODES)
    cluster.wait_until("01:56:20")
    return cluster.leader(), *cluster.followers()


def test_line_after_a_test_survives_a_crash_of_the_leader(cluster):
    """The follower's call waits for the election."""
    leader, follower = start(cluster, AFTER_TEST)
    cluster.wait_until("01:56:57")
    leader.agent.kill()
    cluster.wait_until("01:57:50")
    assert cluster.job("report").nodes == [leader.name, follower.name]


def test_line_after_a_test_is_missed_if_nobody_leads(cluster):
    """Its schedule proves nothing, but the calls do."""
    _, follower = start(cluster, AFTER_TEST)
    for machine in cluster.machines:
        machine.pause()
    cluster.wait_until("01:57:55")
    assert missed_minutes(follower) == ["01:57"]


def test_test_that_fails_on_the_leader_causes_no_miss_and_delays_no_hand_over(cluster):
    """The follower's call waits in vain each minute."""
    leader, follower = start(cluster, AFTER_TEST)
    leader.missing_files.add("/run/ready")
    cluster.wait_until("02:01:35")
    assert (leader.leads(), missed_minutes(follower), cluster.alerts.received) == (True, [], [])
    leader.output_of("leader step-down")
    assert cluster.time == "02:01:35"


@pytest.mark.parametrize(
    ("crontab", "minutes"),
    [
        ("* * * * * root LEADER_OVERLAP=skip leader is-leader && sync\n", ["01:56", "01:59"]),
        ("LEADER_OVERLAP=skip\n* * * * * root leader is-leader && sync\n", ["01:56", "01:59"]),
        ("* * * * * root leader is-leader && sync\n", ["01:56", "01:57", "01:58", "01:59"]),
    ],
    ids=["in the line", "above it", "default"],
)
def test_plain_line_skips_overlapping_runs_on_request(cluster, crontab, minutes):
    """The run of 01:57 is due on the same node, and that of 01:58 on another."""
    cluster.job("sync").duration_s = 150
    leader, _ = start(cluster, crontab)
    cluster.wait_until("01:57:20")
    leader.output_of("leader step-down")
    cluster.wait_until("01:59:30")
    assert (cluster.job("sync").minutes, leader.problems()) == (minutes, [])


def test_worker_under_flock_gets_no_second_copy_after_a_hand_over(cluster):
    """It is never called stuck or failed, and the new leader starts it once it has ended."""
    cluster.job("flock").duration_s = 330
    leader, follower = start(cluster, "* * * * * root leader is-leader && flock -n /run/l worker\n")
    leader.output_of("leader step-down")
    cluster.wait_until("02:02:30")
    assert [(it.minute, it.node) for it in cluster.job("flock").starts] == [
        ("01:56", leader.name),
        ("02:02", follower.name),
    ]
    assert (follower.problems(), cluster.alerts.received) == ([], [])
