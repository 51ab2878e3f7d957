"""Refused reloads, and `leader quorum` run on each node. `integration/test_quorum_command.py` has `--ssh`."""

import re
import signal
from dataclasses import replace

import pytest

from leader.config.load import load
from tests.support import schemas
from tests.virtual.agent_views import ONE_NODE, TWO_NODES


@pytest.fixture
def server_count():
    """Provide two spare servers."""
    return 5


def assert_refused(machine, arguments, message):
    """Check that `leader quorum` fails with one sentence and leaves the file alone."""
    before = machine.config.read_text()
    refused = machine.run(f"leader quorum {arguments}")
    (error,) = refused.stderr.getvalue().splitlines()
    assert refused.result > 0
    assert message in error
    assert machine.config.read_text() == before


def assert_reload_refused(machine, settings, message):
    """Check that both `config check` and the agent reject a file."""
    machine.configure(settings)
    refused = machine.run("leader config check")
    assert (refused.result, message in refused.output) == (78, True)
    agent = machine.agent
    agent.signal(signal.SIGHUP)
    machine.cluster.wait(seconds=5)
    assert message in machine.log
    assert agent.is_running


def test_reloads_that_would_stop_or_split_the_cluster_are_refused(cluster):
    """A refusal blocks no later reload, and a node that the servers refuse can be corrected."""
    cluster.start(names=TWO_NODES)
    (machine,), old = cluster.followers(), cluster.settings
    edited = replace(old, lease="15s")
    schemas.check(machine.get("/v1/quorum"), "quorum")
    assert_reload_refused(machine, edited, "leader quorum --lease")
    machine.configure(replace(old, urls=old.urls[:1]))
    assert_refused(machine, "--lease 15s", "undo the edit")
    machine.configure(replace(edited, generation=2, previous=old))
    machine.reload_agent()
    assert_reload_refused(machine, replace(edited, generation=3), "uses settings version 1")

    machine.configure(edited)
    machine.restart_agent()
    cluster.wait_for(lambda: machine.get("/v1/status")["elections"][0]["barred"])
    machine.configure(old)
    machine.reload_agent()
    assert machine.get("/v1/status")["lease_ms"] == 10_000


def test_quorum_lease_command_on_each_node_changes_the_lease(cluster):
    """Each call names the nodes that are left. The last step cannot be undone."""
    cluster.start(names=TWO_NODES)
    web1, web2 = cluster.machines
    web1.config.chmod(0o640)
    assert "run the same command on web2" in web1.run("leader quorum --lease 15s").output
    assert "run the same command on web1" in web2.run("leader quorum --lease 15s").output
    assert_refused(web1, "--abort", "the last step has begun")
    web1.output_of("leader quorum --lease 15s")
    for machine in cluster.machines:
        status = machine.get("/v1/status")
        assert (status["generation"], status["lease_ms"]) == (3, 15_000)
    assert web1.config.stat().st_mode & 0o777 == 0o640


def test_servers_of_another_cluster_with_the_same_name_are_not_adopted(cluster):
    """That cluster's file is valid too."""
    cluster.start(names=ONE_NODE)
    machine, foreign = cluster.leader(), cluster.servers[3].url
    stranger = cluster.add_machine("stranger", replace(cluster.settings, urls=[foreign]))
    cluster.wait_for(stranger.leads)
    assert_refused(machine, f"--set {foreign}", "a new server must be empty")
    machine.output_of(f"leader config check --config {stranger.config}")


def test_config_set_of_the_servers_behaves_as_leader_quorum(cluster):
    """A server that is down is refused in the same way. With one that is up, the change begins."""
    cluster.start(names=TWO_NODES)
    web1, (spare, down) = cluster.machines[0], cluster.servers[3:]
    down.kill()
    for command in ("leader quorum --set", "leader config set quorum.instances"):
        refused = web1.run(f"{command} {down.url}")
        assert (refused.result, "must answer before the change" in refused.output) == (1, True)
    assert (
        "run the same command on web2" in web1.run(f"leader config set quorum.instances {spare.url}").output
    )
    joint = load(str(web1.config), {}).quorum
    assert (joint.generation, len(joint.instances), joint.previous is not None) == (2, 1, True)


def test_server_replacement_succeeds_after_refused_and_aborted_attempts(cluster):
    """A live node to forget, a change that is undone, and a dead node."""
    cluster.start(names=TWO_NODES)
    web1, web2 = cluster.machines
    move = f"--set {cluster.servers[3].url}"
    assert_refused(web1, f"{move} --forget web2", "--forget is for dead nodes")
    assert web1.run("leader quorum --lease 15s").result == 1
    assert_refused(web1, move, "another change is under way")
    web1.output_of("leader quorum --abort")
    web2.agent.kill()
    cluster.wait(seconds=40)
    assert_refused(web1, move, "leader forget web2")
    web1.output_of(f"leader quorum {move} --forget web2")
    assert len(web1.get("/v1/status")["instances"]) == 1
    cluster.wait_for(web1.leads)


@pytest.mark.parametrize("end", ["power_off", "shut_down"])
def test_forgotten_node_is_not_listed_after_the_change(cluster, end):
    """A mistyped name, which no agent knows, does not fail the change."""
    cluster.start(names=TWO_NODES)
    web1, web2 = cluster.machines
    getattr(web2, end)()
    cluster.wait(seconds=25)
    row = re.compile(r"^web2 ", re.MULTILINE)
    assert row.search(web1.terminal_output("leader status"))
    urls = " ".join(server.url for server in cluster.servers[1:4])
    web1.output_of(f"leader quorum --set {urls} --forget web2 --forget typo")
    cluster.wait(seconds=10)
    assert not row.search(web1.terminal_output("leader status"))
