"""A Redis server that runs on a node is called by that node, on the screens and in alerts."""

import pytest

from tests.virtual.screens import top_screens

CRONTAB = "0 0 1 1 * root leader once pay -- pay\n"


def test_stopped_server_is_named_by_its_node_everywhere(cluster):
    """The doctor says it once, although it finds the fault itself too."""
    cluster.start(CRONTAB)
    leader, (host, _) = cluster.leader(), cluster.followers()
    host.server.kill()
    cluster.wait(minutes=6)
    fault, remedy = f"the Redis server on {host.name} refuses connections", f"start Redis on {host.name}"
    assert leader.problems() == [f"{fault}; {remedy}"]
    assert f"- {fault}\n  do: {remedy}\n" in leader.terminal_output("leader status")
    assert f"the Redis server on {host.name} became unavailable" in top_screens(leader, (80, 24))[0]
    doctor = leader.run("leader doctor").output
    assert (doctor.count("refuses connections"), doctor.count(fault), doctor.count(remedy)) == (1, 1, 1)
    status, line = leader.request("/health")
    assert (status, line.partition(" | ")[0]) == (503, f"LEADER WARNING - {fault}; {remedy}")
    (alert,) = cluster.alerts.take()
    assert alert.text == f"{fault}; {remedy}"
    assert alert.summary == f"test: the Redis server on {host.name} is down; jobs continue on {leader.name}"


@pytest.mark.parametrize("end", ["power_off", "shut_down"])
def test_server_keeps_its_nodes_name_after_the_machine_is_gone(cluster, end):
    """A shutdown removes the node's registry entry."""
    cluster.start(CRONTAB)
    leader, (host, _) = cluster.leader(), cluster.followers()
    getattr(host, end)()
    cluster.wait(minutes=6)
    fault = f"{host.name} and its Redis server are down (1 spare leader; 2 of 3 Redis servers left)"
    assert leader.problems() == [fault]
    assert f"are down\n  do: start the machine {host.name}, or check its network" in leader.terminal_output(
        "leader status"
    )
    cluster.alerts.expect(fault)


def test_agent_that_starts_after_a_crash_knows_the_dead_servers_node(cluster):
    """It reads the entry that the node has left behind."""
    cluster.start(CRONTAB)
    host, other = cluster.followers()
    host.power_off()
    cluster.wait(seconds=30)
    other.restart_agent()
    cluster.wait(seconds=30)
    (problem,) = other.problems()
    assert problem.startswith(f"{host.name} and its Redis server are down")


def test_health_route_stays_ok_through_a_restart_and_a_hand_over(cluster):
    """It waits for the verdict, as the command does."""
    cluster.start(CRONTAB)
    leader, (follower, _) = cluster.leader(), cluster.followers()
    follower.restart_agent()
    assert follower.request("/health")[0] == 200
    leader.run("leader step-down")
    assert [machine.request("/health")[0] for machine in cluster.machines] == [200, 200, 200]
