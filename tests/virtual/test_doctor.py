"""What `leader doctor` finds out by watching other agents. `integration/test_doctor.py` has server faults."""

import json
from dataclasses import replace

import pytest

from tests.virtual.agent_views import TWO_NODES, findings


def move_to_cluster_typo(machine):
    """Start the agent with a wrong cluster name and no memory, like a new node, and wait until it leads."""
    machine.config.write_text(machine.config.read_text().replace('"test"', '"typo"'))
    (machine.state / "origin.json").unlink()
    machine.restart_agent()
    machine.cluster.wait(seconds=30)
    assert machine.leads()


@pytest.mark.stage("everyday", feature="doctor and verdict")
def test_healthy_cluster_has_no_findings_and_lists_the_checks(cluster):
    """Two agents run on three servers."""
    cluster.start(names=TWO_NODES)
    web1 = cluster.machines[0]
    assert findings(web1) == {}
    servers, *others, safeguards = json.loads(web1.run("leader doctor --json").output)["checked"]
    assert servers.startswith("3 Redis servers (slowest answer ")
    assert others == ["other nodes: web2", "the agent", "this machine"]
    assert "spare leader" in safeguards


@pytest.mark.stage("everyday", feature="cluster_name_check")
def test_cluster_name_typo_is_reported_by_log_status_and_doctor(cluster):
    """The stray node leads a cluster of its own. The two correct nodes report nothing."""
    cluster.start()
    web1, _, stray = cluster.machines
    move_to_cluster_typo(stray)
    message = "in cluster typo, and its Redis servers also serve test"
    assert f"alone {message}" in stray.log
    assert f"alone {message}" in stray.run("leader status").output
    assert findings(stray)["node-other-cluster"]["what"].endswith(message)
    assert web1.get("/v1/status")["other_clusters"] == []
    assert "node-other-cluster" not in findings(web1)


def test_duplicate_node_name_and_unapplied_configuration_are_reported(cluster):
    """A machine is cloned, and the file gets a new lease and priority without a reload."""
    cluster.start(names=TWO_NODES)
    web1, clone = cluster.machines
    clone.config.write_text(web1.config.read_text())
    clone.restart_agent()
    cluster.wait(seconds=10)
    web1.configure(replace(cluster.settings, lease="15s", elections={"default": 7}))
    found = findings(web1)
    del found["safeguard-off"]  # under one name, the clone is no spare leader
    assert found.keys() == {"node-twin", "agent-configuration", "instance-other-configuration"}
    assert "node.name" in found["node-twin"]["remedy"]
    assert "lease 10s there, 15s in the file" in found["agent-configuration"]["what"]
    assert "default 100 there, default 7 in the file" in found["agent-configuration"]["what"]
    assert "(generation = 1, lease 10s)" in found["instance-other-configuration"]["remedy"]


def test_recommended_date_test_keeps_the_alert_until_the_job_succeeds(cluster):
    """The calls at which the test is false cause neither a recovery nor a missed run."""
    start, condition = "*/2 * * * * root ", 'test "$(date)" = Monday'
    cluster.start(f"SHELL=/usr/bin/leader-once\n{start}LEADER_JOB=pay {condition} && pay\n", TWO_NODES)
    form = findings(cluster.leader())["crontab-condition"]["remedy"].split("`")[1]
    cluster.write_crontab(start + form.replace("TEST", condition).replace("JOB", "pay") + "\n")
    cluster.wait_until("01:59")
    assert "crontab-condition" not in findings(cluster.leader())
    cluster.job("pay").exit_code = 3
    cluster.wait_until("02:01")
    cluster.job("test").exit_code = 1
    cluster.wait_until("02:09")
    cluster.alerts.expect("pay failed")

    cluster.job("test").exit_code = cluster.job("pay").exit_code = 0
    cluster.wait_until("02:13")
    cluster.alerts.expect("pay has recovered")


def test_terminal_gets_a_repeated_finding_once_with_its_lines(cluster):
    """A pipe and the JSON still have each line."""
    lines = (f"0 {hour} * * * root flock -n /run/{hour}.lock job{hour}\n" for hour in range(3))
    cluster.start("SHELL=/usr/bin/leader-once\n" + "".join(lines), ["web1"])
    node = cluster.leader()
    shown = node.run("sh -c 'TERM=dumb COLUMNS=300 leader doctor'").output
    assert shown.count("crontab-flock") == shown.count("replace flock") == 1
    assert "flock fails while the previous run is active (lines 2, 3, 4)" in shown
    for command in ("leader doctor", "leader doctor --json"):
        assert node.run(command).output.count("crontab-flock") == 3


def test_parent_with_the_listed_name_of_an_is_leader_line_gets_a_warning(cluster):
    """The agent knows that job, but never its result."""
    parent = "0 3 * * * root leader is-leader && dump\n"
    cluster.start(parent, ["web1"])
    node = cluster.leader()
    (name,) = (job["job"] for job in node.get("/v1/job-status")["jobs"])
    node.write_crontab(f"{parent}0 4 * * * root leader once upload --needs {name} -- upload\n")
    assert f"needs {name}, whose guard is-leader releases no other job" in node.run("leader doctor").output


def test_time_zone_difference_is_reported_once_before_it_becomes_a_problem(cluster):
    """The doctor's comparison of the zones and the agent's comparison of the lines both find it."""
    cluster.start("0 9 * * * root leader is-leader && pay\n", TWO_NODES)
    for machine, zone in zip(cluster.machines, ("Etc/UTC", "Asia/Tokyo"), strict=True):
        (machine.root / "etc/localtime").symlink_to(f"/usr/share/zoneinfo/{zone}")
    cluster.wait(seconds=20)
    web1 = cluster.machines[0]
    assert len(web1.get("/v1/drift")["problems"]) == 1
    assert web1.run("leader doctor").output.count("time zones differ") == 1


def test_rejection_is_replaced_by_the_findings_that_explain_it(cluster):
    """One node lists another database on a server. Both nodes' doctors name that difference."""
    cluster.start(names=TWO_NODES)
    leader, (follower,) = cluster.leader(), cluster.followers()
    follower.stop_agent()
    (follower.state / "origin.json").unlink()
    urls = [*cluster.settings.urls[:2], cluster.servers[2].url_of_database(5)]
    follower.configure(replace(cluster.settings, urls=urls))
    follower.start_agent()
    cluster.wait(seconds=30)
    for machine in (leader, follower):
        assert f"{follower} cannot become leader" in "".join(machine.problems())
        output = machine.run("leader doctor").output
        assert ("node-other-list" in output, f"- {follower} cannot become" in output) == (True, False), output
