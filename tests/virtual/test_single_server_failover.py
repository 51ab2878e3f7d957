"""A failover of the only Redis server starts no run twice, and loses one only together with the leader.

Each machine has its own route to the server's address, as with DNS or a proxy. `tests/managed` has failovers
of real replicas.
"""

from dataclasses import replace

import pytest

from tests.virtual.job_helpers import recent

ONCE = "0 2 * * * root leader once pay -- pay\n"
LINES = {"once": ONCE, "is-leader": "0 2 * * * root leader is-leader && pay\n"}
each_guard = pytest.mark.parametrize("crontab", LINES.values(), ids=LINES)


def start(cluster, crontab: str = ONCE, names: str = "ab", **options):
    """Start machines on one external server. Return the leader, the followers and the server to promote."""
    cluster.start(crontab, names=[], **options)
    cluster.settings = replace(cluster.settings, urls=[cluster.servers[0].url])
    for name in names:
        cluster.add_machine(name, is_new=False)
    cluster.wait_until("01:59:30")
    return cluster.leader(), cluster.followers(), cluster.servers[1]


def move_name(cluster, *machines) -> None:
    """Let the server's address lead these machines to the second server, and close their connections."""
    old, new = cluster.servers[:2]
    for machine in machines:
        machine.redirect(old, new)


def split(cluster, leader, followers, at: str = "01:59:58", failover_at: str = "02:00:08") -> None:
    """Cut the leader and the primary off from the rest, and fail over."""
    old, new = cluster.servers[:2]
    cluster.wait_until(at)
    leader.cut_links(new)
    for machine in followers:
        machine.cut_links(old)
    cluster.wait_until(failover_at)
    move_name(cluster, *followers)


def alerts(cluster) -> str:
    """Return the text of all notifications."""
    return "\n".join(sent.text for sent in cluster.alerts.received)


@each_guard
@pytest.mark.parametrize("names", ["ab", "abc"])
def test_run_that_the_former_leader_started_in_a_split_is_not_repeated(cluster, crontab, names):
    """The new leader starts the later runs. After the split, the history shows the one start."""
    leader, followers, _ = start(cluster, crontab + "1 2 * * * root leader once next -- next\n", names)
    split(cluster, leader, followers)
    move_name(cluster, leader)
    cluster.wait_until("02:01:10")
    assert cluster.job("pay").nodes == [leader.name]
    assert len(cluster.job("next").starts) == 1
    assert all("may have started it before the failover" in machine.log for machine in followers)
    leader.repair_links()
    cluster.wait(minutes=4)
    assert ("started twice" not in alerts(cluster), followers[0].problems()) == (True, [])


@pytest.mark.parametrize("second", range(18, 31, 2))
def test_former_leader_that_returns_during_the_call_restores_its_start_first(cluster, second):
    """The new leader could otherwise claim between that node's registration and its first sync.

    A new subscription would start that sync too, but it may come later. Here the server refuses it.
    """
    leader, followers, new = start(cluster)
    new.execute("ACL", "SETUSER", "default", "-subscribe")
    split(cluster, leader, followers)
    move_name(cluster, leader)
    cluster.wait_until(f"02:00:{second}")
    leader.repair_links()
    cluster.wait_until("02:02")
    assert (cluster.job("pay").nodes, recent(followers[0], "pay")) == ([leader.name], ["done"])


@pytest.mark.stage("everyday", feature="a single Redis server")
def test_call_just_after_the_failover_waits_too(cluster):
    """The former leader has not looked the name up again, and starts the run on the old primary."""
    leader, followers, _ = start(cluster)
    split(cluster, leader, followers, "01:59:48", "01:59:58")
    cluster.wait_until("02:00:01.5")
    move_name(cluster, leader)
    cluster.wait_until("02:01")
    assert cluster.job("pay").nodes == [leader.name]


@each_guard
def test_run_is_reported_as_missed_if_the_leader_dies_with_the_primary(cluster, crontab):
    """That looks the same as a split."""
    leader, (follower,), _ = start(cluster, crontab)
    cluster.wait_until("01:59:58")
    leader.power_off()
    cluster.servers[0].kill()
    cluster.wait_until("02:00:08")
    move_name(cluster, follower)
    cluster.wait_until("02:05")
    assert not cluster.job("pay").starts
    assert "was missed" in alerts(cluster)


@pytest.mark.parametrize(
    ("options", "failover_at"),
    [("", "01:59:53"), ("--rerun-interrupted", "02:00:08")],
    ids=["called after the failover", "repeatable"],
)
def test_other_runs_start_although_the_leader_died_with_the_primary(cluster, options, failover_at):
    """Either the former leader cannot have started the run, or its line permits a second start."""
    leader, (follower,), _ = start(cluster, ONCE.replace(" -- ", f" {options} -- "))
    cluster.wait_until("01:59:45")
    leader.power_off()
    cluster.servers[0].kill()
    cluster.wait_until(failover_at)
    move_name(cluster, follower)
    cluster.wait_until("02:00:35")
    assert cluster.job("pay").nodes == [follower.name]


@each_guard
@pytest.mark.parametrize("back_at", ["01:59:59", "02:00:03", "02:00:08", "02:00:13", "02:00:17"])
@pytest.mark.parametrize("is_restart", [True, False], ids=["restart", "failover"])
def test_outage_of_the_server_alone_loses_no_run(cluster, crontab, back_at, is_restart):
    """The former leader is paused, so that the run depends on another node's claim."""
    leader, (follower,), _ = start(cluster, crontab)
    cluster.wait_until("01:59:55")
    cluster.servers[0].kill()
    leader.begin("leader pause")
    cluster.wait_until(back_at)
    if is_restart:
        cluster.servers[0].start()
    else:
        move_name(cluster, leader, follower)
    cluster.wait_until("02:00:35")
    assert cluster.job("pay").nodes == [follower.name]
