"""The manual's procedure for changing the servers or the lease of a running cluster, one reload at a time."""

import re
import signal
from dataclasses import replace
from itertools import pairwise

import pytest

from tests.virtual.agent_views import TWO_NODES


@pytest.fixture
def server_count():
    """Provide three spare servers."""
    return 6


def first_step(settings, servers, lease="10s"):
    """Return the settings that begin a change to these servers and this lease."""
    urls = [server.url for server in servers]
    return replace(settings, urls=urls, lease=lease, generation=settings.generation + 1, previous=settings)


def last_step(settings):
    """Return the settings that complete the change."""
    return replace(settings, generation=settings.generation + 1, previous=None)


def apply_step(cluster, machines, step):
    """Reload one machine after the other. After each one must lead, and two never do."""
    for machine in machines:
        machine.configure(step)
        machine.reload_agent()
        assert machine.get("/v1/status")["generation"] == step.generation
        cluster.leader()
    cluster.wait(seconds=5)
    changes = re.findall("this node (leads|no longer leads) ", "".join(line for _, line in cluster.log_lines))
    assert ("leads", "leads") not in pairwise(changes)


def verdict(machine):
    """Return the last line of `leader quorum`."""
    return machine.run("leader quorum").output.splitlines()[-1]


def quorum_status(machine):
    """Return the number of servers, how many may fail, and the lease."""
    status = machine.get("/v1/status")
    return len(status["instances"]), status["tolerates"], status["lease_ms"]


@pytest.mark.stage("everyday", feature="quorum changes")
def test_quorum_grows_to_five_servers_and_replaces_a_dead_one(cluster):
    """`leader quorum` says when the next step may begin."""
    cluster.start(names=TWO_NODES)
    machines = cluster.machines
    grown = first_step(cluster.settings, cluster.servers[:5])
    apply_step(cluster, machines, grown)
    assert "settings version 3 may not begin yet: node web2 has used settings version 2 for" in verdict(
        machines[0]
    )
    apply_step(cluster, machines, last_step(grown))
    assert verdict(machines[0]) == "a change to settings version 4 may begin"
    cluster.servers[0].kill()
    replaced = first_step(last_step(grown), cluster.servers[1:])
    apply_step(cluster, machines, replaced)
    apply_step(cluster, machines, last_step(replaced))
    assert verdict(machines[0]) == "a change to settings version 6 may begin"
    assert quorum_status(cluster.leader()) == (5, 2, 10_000)
    assert cluster.leader().get("/v1/status")["changes"] == ""


def test_quorum_moves_to_new_servers_with_a_different_lease(cluster):
    """During the change both lists vote and the shorter lease applies. Then the old servers can go."""
    cluster.start(names=TWO_NODES)
    moved = first_step(cluster.settings, cluster.servers[3:], "20s")
    apply_step(cluster, cluster.machines, moved)
    assert quorum_status(cluster.leader()) == (6, 1, 10_000)
    assert "lease 10s to 20s" in cluster.leader().get("/v1/status")["changes"]
    apply_step(cluster, cluster.machines, last_step(moved))
    for server in cluster.servers[:3]:
        server.kill()
    cluster.wait(seconds=20)
    assert quorum_status(cluster.leader()) == (3, 1, 20_000)


@pytest.mark.parametrize("delay_s", [0, 5], ids=["follower restarting", "follower back"])
def test_leader_delays_its_quorum_reload_until_a_successor_is_ready(cluster, delay_s):
    """The successor must first observe the new servers for one new lease."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    old_agent = leader.agent
    for machine in cluster.machines:
        machine.configure(first_step(cluster.settings, cluster.servers[:5], "20s"))
    follower.agent.signal(signal.SIGHUP)
    cluster.wait(seconds=delay_s + 0.1)
    old_agent.signal(signal.SIGHUP)
    cluster.wait_until("01:55:50")
    assert (cluster.leader(), leader.agent) == (leader, old_agent)
    cluster.wait_for_process(old_agent)
    cluster.wait(seconds=1)
    assert cluster.leader() is follower


def test_node_that_missed_a_quorum_change_is_refused_and_named(cluster):
    """It reports why it cannot lead, and does not disturb the leader."""
    cluster.start(names=TWO_NODES)
    updated, late = cluster.machines
    late.stop_agent()
    longer = first_step(cluster.settings, cluster.servers[:3], "20s")
    for step in (longer, last_step(longer)):
        updated.configure(step)
        updated.reload_agent()
        cluster.wait(seconds=25)
    late.start_agent()
    cluster.wait(seconds=25)
    assert (
        "different server list, lease or settings version" in late.get("/v1/status")["elections"][0]["reason"]
    )
    assert verdict(updated).startswith(
        "a change to settings version 4 may not begin yet: node web2 uses settings version 1"
    )
    assert cluster.leader() is updated
