"""Stopped agents are named. They raise an alert if they died, or if the last candidate hosts a server."""

from dataclasses import replace

import pytest

from tests.virtual.agent_views import TWO_NODES, safeguard
from tests.virtual.alerting import expect_after, health, problem_kinds
from tests.virtual.harness.replicas import begin_stop, start_replica

NO_SPARE = "no node can take over default from"
OBSERVER = "leader config set node.observer true"


def spare_leader_reason(machine) -> str:
    """Return the only reason why the safeguard is off, with its remedy."""
    (reason,) = safeguard(machine, "spare-leader")["reasons"]
    return f"{reason['message']}; {reason['remedy']}"


def stop_followers(cluster):
    """Stop all agents but the leader's, and return the leader and the followers."""
    leader, followers = cluster.leader(), cluster.followers()
    for machine in followers:
        machine.stop_agent()
    cluster.wait(seconds=5)
    return leader, followers


def start_with_separate_servers(cluster):
    """Start two machines that host no Redis server."""
    cluster.start(names=())
    for name in TWO_NODES:
        cluster.add_machine(name)
    cluster.wait(seconds=30)


def test_stopped_agents_are_named_at_once_and_alert_after_ten_minutes(cluster):
    """One of them stops at a typo in its file. Starting either one is enough."""
    cluster.start()
    leader, (first, second) = stop_followers(cluster)
    first.config.write_text(first.config.read_text().replace("lease", "leese"))
    assert cluster.wait_for_process(first.spawn_agent()).result != 0
    stopped = f"the agent has stopped on {first}, {second}; run there: systemctl start leader"
    assert spare_leader_reason(leader).startswith(stopped)
    doctor = leader.run("leader doctor").output
    assert (f"{first}, {second}" in doctor, "--join" in doctor) == (True, False)
    assert problem_kinds(leader) == []
    expect_after(cluster, 9.8, f"{NO_SPARE} {leader}: {stopped}")
    assert health(leader).startswith(f"LEADER WARNING - {NO_SPARE}")
    second.start_agent()
    expect_after(cluster, 1, f"was: {NO_SPARE} {leader}")
    assert problem_kinds(leader) == []


def test_alert_outlasts_a_reboot_and_empty_servers_until_the_node_is_forgotten(cluster):
    """The empty servers have lost the stopped node's entry, as they would after a day."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = stop_followers(cluster)
    assert "has only just stopped" in leader.run(f"leader forget {follower}").output
    expect_after(cluster, 9.8, NO_SPARE)
    leader.shut_down()
    for server in cluster.servers:
        server.start()
    leader.boot()
    cluster.wait(seconds=30)
    assert problem_kinds(leader) == ["no-spare"]
    assert f"the agent has stopped on {follower}" in spare_leader_reason(leader)
    expect_after(cluster, 1)
    leader.output_of(f"leader forget {follower}")
    expect_after(cluster, 1, "no longer monitored: the stopped nodes")
    assert "setup --join" in spare_leader_reason(leader)


@pytest.mark.stage("accident")
@pytest.mark.parametrize("fault", ["kill", "freeze"])
def test_killed_or_frozen_agent_alerts_and_is_shown_by_the_observer(cluster, fault):
    """The observer is no spare leader."""
    cluster.start()
    leader, (follower, observer) = cluster.leader(), cluster.followers()
    observer.output_of(OBSERVER)
    getattr(follower.agent, fault)()
    expect_after(cluster, 10, f"{NO_SPARE} {leader}: the agent has stopped on {follower};")
    assert problem_kinds(leader) == problem_kinds(observer) == ["no-spare"]


@pytest.mark.stage("accident")
def test_machine_that_gets_its_address_after_the_agents_start_still_alerts(cluster):
    """The agent looks for its server again after five minutes."""
    cluster.start(names=TWO_NODES)
    leader, _ = stop_followers(cluster)
    server, leader.server = leader.server, None
    leader.restart_agent()
    cluster.wait(minutes=1)
    leader.server = server
    expect_after(cluster, 13.9, NO_SPARE)


@pytest.mark.stage("accident")
def test_machine_that_is_down_raises_only_the_alert_of_its_server(cluster):
    """That alert says that no spare leader is left."""
    cluster.start(names=TWO_NODES)
    cluster.followers()[0].power_off()
    cluster.wait(minutes=13)
    cluster.alerts.expect("(no spare leader; 2 of 3 Redis servers left)")


@pytest.mark.stage("accident")
def test_stopped_observers_are_not_missed(cluster):
    """They were candidates at first."""
    cluster.start()
    for machine in cluster.followers():
        machine.output_of(OBSERVER)
    cluster.wait(seconds=15)
    leader, _ = stop_followers(cluster)
    expect_after(cluster, 10)
    assert "has no second candidate" in spare_leader_reason(leader)


@pytest.mark.stage("accident")
@pytest.mark.parametrize("retire", ["leader forget {}", "leader quorum --lease 8s --forget {}"])
def test_retired_node_is_not_missed(cluster, retire):
    """Its agent was killed, and its Redis server stays."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.agent.kill()
    cluster.wait(seconds=20)
    leader.output_of(retire.format(follower))
    expect_after(cluster, 10)
    assert "has no second candidate" in spare_leader_reason(leader)


@pytest.mark.stage("accident")
def test_group_with_separate_servers_names_the_stopped_node_without_an_alert(cluster):
    """It has probably been scaled in."""
    start_with_separate_servers(cluster)
    leader, (follower,) = stop_followers(cluster)
    expect_after(cluster, 10)
    assert f"the agent has stopped on {follower}" in spare_leader_reason(leader)
    assert problem_kinds(leader) == []


@pytest.mark.stage("accident")
@pytest.mark.parametrize("role", ["leader", "follower"])
def test_death_of_the_last_spare_alerts_with_separate_servers(cluster, role):
    """The alert outlasts a restart of the survivor, and ends when the dead machine returns."""
    start_with_separate_servers(cluster)
    machines = [cluster.leader(), *cluster.followers()]
    dead, survivor = machines if role == "leader" else reversed(machines)
    dead.power_off()
    expect_after(cluster, 10, f"{NO_SPARE} {survivor}: the agent has stopped on {dead};")
    survivor.restart_agent()
    expect_after(cluster, 1)
    assert problem_kinds(survivor) == ["no-spare"]
    dead.boot()
    expect_after(cluster, 1, "resolved: another node can take over")


@pytest.mark.stage("accident")
def test_replica_that_is_killed_while_it_stops_sends_no_alert(cluster):
    """A deploy of a single replica overlaps, and the platform's stop timeout ends the old one."""
    cluster.start(names=())
    old = start_replica(cluster, "old", "")
    cluster.wait(seconds=30)
    new = start_replica(cluster, "new", "")
    cluster.wait(seconds=30)
    begin_stop(old)
    cluster.wait(seconds=10)
    old.power_off()
    expect_after(cluster, 10)
    assert problem_kinds(new) == []


@pytest.mark.stage("accident")
def test_only_the_election_that_lost_its_spare_alerts(cluster):
    """The election `local` has only ever had one candidate."""
    cluster.start(names=["web1"], more="[elections.default]\n[elections.local]\n")
    settings = replace(cluster.settings, more=f"{cluster.settings.more}priority = 0\n")
    web2 = cluster.add_machine("web2", settings)
    cluster.wait(seconds=15)
    web2.stop_agent()
    expect_after(cluster, 10, f"{NO_SPARE} web1")


def test_pause_of_the_last_spare_alerts_only_without_an_end(cluster):
    """When the leader stops too, that alert names both causes."""
    cluster.start(names=TWO_NODES)
    leader, (spare,) = cluster.leader(), cluster.followers()
    spare.output_of("leader pause --for 1h")
    cluster.wait(minutes=12)
    assert (cluster.alerts.take(), problem_kinds(leader)) == ([], [])
    spare.output_of("leader pause")
    expect_after(cluster, 9.8, f"{NO_SPARE} {leader}: {spare} is paused; run on {spare}: leader resume")
    assert leader.run("leader health").result == 1
    leader.stop_agent()
    cluster.wait(minutes=2)
    (sent,) = cluster.alerts.expect("nobody leads default")
    assert sent.summary.endswith(
        f"no job can start: {spare} is paused, and the agent has stopped on {leader}"
    )
