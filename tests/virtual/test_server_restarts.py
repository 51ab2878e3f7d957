"""`leader health` passes only when the next Redis server can be restarted."""

from dataclasses import replace

import pytest

from tests.virtual.service_helpers import start


def votes(machine) -> list[tuple[str, str, bool]]:
    """Return each server's state, holder and grant."""
    election = machine.get("/v1/elections/default")
    return [(vote["state"], vote["holder"], vote["granted"]) for vote in election["votes"]]


def start_one_node(cluster):
    """Start one agent on three servers, and return its machine."""
    return start(cluster, services=(), names=["web1"])


@pytest.mark.parametrize("keep_data", [False, True], ids=["empty", "persisted"])
@pytest.mark.parametrize("role", ["leader", "follower", "observer", "reloaded leader", "reloaded follower"])
def test_rolling_restart_that_waits_for_health_keeps_the_term(cluster, role, keep_data):
    """The first check follows the restart without any delay."""
    leader = start(cluster, names=["web1", "web2"])
    node = leader if "leader" in role else cluster.followers()[0]
    if role == "observer":
        node = cluster.add_machine("monitor", replace(cluster.settings, elections={"default": 0}))
        cluster.wait(seconds=10)
    term = leader.get("/v1/elections/default")["term"]
    for server in cluster.servers:
        server.save()
        server.start(keep_data=keep_data)
        if "reloaded" in role:
            node.reload_agent()
        health = node.run("leader health")
        assert (health.result, health.output.count("cannot vote yet; wait")) == (1, 1), health.output
        cluster.wait_for(lambda: node.run("leader health").result == 0, within_s=18, step_s=0.5)
    cluster.wait(seconds=15)
    assert (leader.get("/v1/elections/default")["term"], len(cluster.daemon().starts)) == (term, 1)
    assert cluster.alerts.take() == []


@pytest.mark.parametrize("delay_s", [0.001, 4], ids=["before a heartbeat", "after a heartbeat"])
def test_status_shows_no_vote_from_before_a_restart(cluster, delay_s):
    """The probes and `tolerates` count the servers that respond, so they do not change."""
    node = start_one_node(cluster)
    cluster.servers[0].start()
    cluster.wait(seconds=delay_s)
    assert votes(node) == [("fresh", "", False), ("held", "web1", True), ("held", "web1", True)]
    assert node.output_of("leader status default").count("for web1") == 2
    status = node.output_of("leader status")
    assert "cannot vote yet" in status
    assert "to spare" not in status
    _, *rows = status.partition("VOTES")[2].splitlines()
    assert [row.split()[1] for row in rows[:3]] == ["no", "yes", "yes"]
    assert node.get("/v1/status")["tolerates"] == 1
    assert [node.request(path)[0] for path in ("/readyz", "/livez")] == [200, 200]


def test_health_warns_at_once_while_a_server_is_not_listening(cluster):
    """A restart command may return before the new process listens."""
    node = start_one_node(cluster)
    cluster.servers[0].kill()
    assert node.run("leader health").result == 1
    assert votes(node)[0] == ("unknown", "", False)


def test_health_warns_at_once_if_a_server_vanishes_without_closing_its_connections(cluster):
    """Its machine may have been reset. If only the link was down, the warning ends at once too."""
    node = start_one_node(cluster)
    cluster.wait_for(lambda: node.get("/v1/status")["instances"][1]["answered_ms_ago"] < 200, step_s=0.1)
    node.cut_links(cluster.servers[1])
    assert node.run("leader health").result == 1
    node.repair_links()
    assert node.run("leader health").result == 0


@pytest.mark.parametrize("client_types", [["normal"], ["normal", "pubsub"]], ids="+".join)
@pytest.mark.parametrize("command", ["leader health", "leader status"])
def test_reconnect_without_a_restart_causes_no_warning(cluster, command, client_types):
    """The new connection leads to the same process."""
    node = start_one_node(cluster)
    for client_type in client_types:
        cluster.servers[0].execute("CLIENT", "KILL", "TYPE", client_type)
    for _ in range(20):
        assert node.problems() == []
        assert "1 to spare" in node.output_of(command)
        cluster.wait(seconds=0.2)
