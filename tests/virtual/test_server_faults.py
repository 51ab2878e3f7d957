"""The leadership survives faults of one Redis server, and ends in time without a majority."""

from dataclasses import replace

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, end_causes, remaining_s, term_of

VALIDITY_S, HEARTBEAT_S = 9, 10 / 3
FAULTS = {
    "killed": lambda _leader, server: server.kill(),
    "silent": lambda leader, server: leader.cut_links(server),
    "emptied": lambda _leader, server: server.execute("FLUSHALL"),
    "restarted with its data": lambda _leader, server: server.start(keep_data=True),
    "restarted without data": lambda _leader, server: server.start(),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_fault_of_one_server_changes_no_term_and_delays_no_renewal(cluster, fault):
    """Source: redlock-py, redsync#140, redlock-rb#129: one dead or hung server delayed or failed a round."""
    cluster.start(names=TWO_NODES)
    leader, server = cluster.leader(), cluster.servers[2]
    server.save()
    FAULTS[fault](leader, server)
    for _ in range(60):
        cluster.wait(seconds=0.25)
        assert remaining_s(leader) > VALIDITY_S - HEARTBEAT_S - 0.1
    assert end_causes(leader) == [""]


@pytest.mark.parametrize("keep_data", [True, False], ids=["with its data", "without data"])
def test_restarted_server_votes_again(cluster, keep_data):
    """Source: redsync#147: a restarted server was never voted in again, so the next restart lost the lock."""
    cluster.start(names=ONE_NODE)
    cluster.servers[0].save()
    cluster.servers[0].start(keep_data=keep_data)
    cluster.wait(seconds=15)
    cluster.servers[1].kill()
    cluster.wait(seconds=15)
    assert end_causes(cluster.leader()) == [""]


def test_server_outage_is_logged_with_a_remedy_and_not_at_every_heartbeat(cluster):
    """The lines are about the lost connection, the refused one, and the recovery."""
    cluster.start(names=TWO_NODES)
    server = cluster.servers[2]
    cluster.log_lines.clear()
    server.kill()
    cluster.wait(seconds=30)
    server.start()
    cluster.wait(seconds=20)
    for machine in cluster.machines:
        lines = [line for line in machine.log.splitlines() if server.address[0] in line]
        assert len(lines) <= 3
        assert "instance=" in lines[0]
        assert "start its server" in lines[-2]
        assert "responds again" in lines[-1]


def test_leadership_ends_within_the_lease_if_a_majority_is_silent(cluster):
    """The same node leads again afterwards, in a new term."""
    cluster.start(names=ONE_NODE)
    leader = cluster.leader()
    term = term_of(leader)
    leader.cut_links(*cluster.servers[:2])
    cluster.wait(seconds=VALIDITY_S)
    assert not leader.leads()
    leader.repair_links()
    cluster.wait_for(leader.leads, within_s=20)
    assert term_of(leader) > term
    assert end_causes(leader) == ["quorum-lost", ""]


def set_password(cluster, file, password):
    """Set the only valid password in the file and on the servers, and disconnect the agent."""
    file.write_text(f"{password}\n")
    for server in cluster.servers:
        server.execute("ACL", "SETUSER", "agent", "on", "resetpass", f">{password}", "~*", "&*", "+@all")
        server.execute("CLIENT", "KILL", "USER", "agent")


def test_agent_rereads_its_password_file_on_reconnect(cluster):
    """A password rotation needs no reload."""
    cluster.start(names=ONE_NODE)
    leader, file = cluster.leader(), cluster.directory / "password"
    file.touch(0o600)
    set_password(cluster, file, "first")
    login = f'[quorum]\nusername = "agent"\npassword_file = "{file}"'
    leader.config.write_text(leader.config.read_text().replace("[quorum]", login))
    leader.reload_agent()
    cluster.wait(seconds=5)
    set_password(cluster, file, "second")
    cluster.wait(seconds=15)
    assert all(" user=agent " in server.execute("CLIENT", "LIST") for server in cluster.servers)
    assert leader.leads()


def server_problem(cluster, index):
    """Return why a server cannot vote. Check that status and log show it, and that the node still leads."""
    cluster.wait(seconds=15)
    leader = cluster.leader()
    problem = leader.get("/v1/status")["instances"][index]["problem"]
    assert problem in leader.log
    assert problem in " ".join(leader.run("leader status").output.split())
    return problem


def test_server_with_allkeys_eviction_cannot_vote_until_reconfigured(cluster):
    """The message names the policy and a remedy, which works."""
    server = cluster.servers[2]
    server.execute("CONFIG", "SET", "maxmemory", "100mb", "maxmemory-policy", "allkeys-lru")
    cluster.start(names=ONE_NODE)
    problem = server_problem(cluster, 2)
    assert "maxmemory-policy allkeys-lru" in problem
    assert "set maxmemory-policy noeviction" in problem
    server.execute("CONFIG", "SET", "maxmemory-policy", "noeviction")
    assert server_problem(cluster, 2) == ""


def test_wrong_password_is_reported_without_revealing_it(cluster):
    """Neither the log nor the status contains the password."""
    cluster.servers[2].execute("CONFIG", "SET", "requirepass", "right")
    cluster.start(names=())
    *good, bad = cluster.settings.urls
    urls = [*good, bad.replace("redis://", "redis://:hunter2@")]
    machine = cluster.add_machine("web1", replace(cluster.settings, urls=urls))
    problem = server_problem(cluster, 2)
    assert "refuses the password" in problem
    assert "correct username and password_file" in problem
    assert "hunter2" not in machine.log + machine.run("leader status --json").output


def test_password_without_its_colon_appears_in_no_alert(cluster):
    """It is sent as the user name, which the server refuses."""
    cluster.servers[2].execute("CONFIG", "SET", "requirepass", "hunter2")
    cluster.start(names=())
    *good, bad = cluster.settings.urls
    urls = [*good, bad.replace("redis://", "redis://hunter2@")]
    machine = cluster.add_machine("web1", replace(cluster.settings, urls=urls))
    cluster.wait(minutes=12)
    (alert,) = cluster.alerts.expect("refuses the password")
    assert "hunter2" not in repr(alert) + machine.log + machine.run("leader status --json").output


def test_flush_of_a_majority_is_named_in_the_log_and_in_every_history(cluster):
    """The servers answered every renewal in time, so a longer lease would not have helped."""
    cluster.start(names=TWO_NODES)
    leader = cluster.leader()
    for server in cluster.servers[:2]:
        server.execute("FLUSHDB")
    cluster.wait(seconds=VALIDITY_S)
    assert not leader.leads()
    cluster.wait(seconds=20)
    names = sorted(instance["name"] for instance in leader.get("/v1/status")["instances"][:2])
    reason = f"Redis servers {', '.join(names)} lost the lease record"
    assert reason in leader.log
    assert "in time" not in leader.log
    for machine in (cluster.leader(), *cluster.followers()):
        assert end_causes(machine) == ["quorum-lost", ""]
        assert reason in machine.run("leader history --json").output
