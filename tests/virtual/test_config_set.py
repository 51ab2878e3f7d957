"""`leader config set` and `check` with running agents. tests/packaging covers ssh and systemd."""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, term_of


def assert_reloads(machine, arguments):
    """Run `leader config` with arguments that must reload the agent, and return its output."""
    output = machine.output_of(f"leader config {arguments}")
    assert "the agent has reloaded" in output
    return output


def elections(machine):
    """Return the names of the running agent's elections."""
    return {view["election"] for view in machine.get("/v1/status")["elections"]}


@pytest.mark.stage("everyday", feature="configuration changes")
def test_election_is_added_and_removed_beside_the_default_one(cluster):
    """The file names no election at first. The default one keeps its term."""
    cluster.start(names=ONE_NODE)
    machine = cluster.leader()
    term = term_of(machine)
    assert_reloads(machine, "set elections.reports.priority 200")
    cluster.wait_for(lambda: machine.run("leader is-leader reports").result == 0)
    assert elections(machine) == {"default", "reports"}
    assert_reloads(machine, "unset elections.reports")
    assert (elections(machine), machine.leads(), term_of(machine)) == ({"default"}, True, term)


def test_leader_that_becomes_an_observer_hands_over_first(cluster):
    """This reload is postponed until there is a successor. Later settings reload the observer as usual."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    assert_reloads(leader, "set node.observer true")
    assert cluster.leader() is follower
    assert_reloads(leader, "unset node.observer")


def test_pending_edit_of_the_cluster_name_blocks_the_change(cluster):
    """The reload would move this node to another cluster, where it would lead too."""
    cluster.start(names=ONE_NODE)
    machine = cluster.leader()
    edited = machine.config.read_text().replace('cluster = "test"', 'cluster = "other"')
    machine.config.write_text(edited)
    refused = machine.run("leader config set jobs.users root")
    assert (refused.result, "undo that edit" in refused.output) == (1, True)
    assert machine.config.read_text() == edited


def test_check_exits_78_if_the_health_check_of_a_healthy_node_cannot_start(cluster):
    """Once the node is unhealthy, the same file gets only a warning, so that it can still be reloaded."""
    cluster.start(names=ONE_NODE)
    machine = cluster.leader()
    machine.config.write_text(f'{machine.config.read_text()}[fitness]\ncommand = ["/no/such/check"]\n')
    refused = machine.run("leader config check")
    assert (refused.result, "fitness.command cannot start" in refused.output) == (78, True)
    machine.reload_agent()  # a plain SIGHUP is not checked
    cluster.wait_for(lambda: machine.get("/v1/status")["unfit"])
    assert "warning: fitness.command cannot start" in machine.output_of("leader config check")
