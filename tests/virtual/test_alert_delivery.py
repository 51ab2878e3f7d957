"""Alerts get through although commands fail and nodes are replaced."""

import re
import shutil
from dataclasses import replace

from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.alerting import expect_after, health, on_trouble, problem_kinds, run_job


def test_config_test_alert_reports_success_and_failure(cluster):
    """It needs no leader."""
    cluster.start(names=ONE_NODE)
    node = cluster.leader()
    node.output_of("leader pause")
    node.output_of("leader config test-alert")
    assert node.request("/v1/test-alert")[0] == 405
    cluster.alerts.expect("test alert from web1")
    cluster.alerts.refuse(node)
    failed = node.run("leader config test-alert")
    assert (failed.result, "command 1 exited with 1" in failed.output) == (1, True)
    node.configure(replace(node.settings, more=""))
    node.reload_agent()
    assert node.request("/v1/test-alert", {})[0] == 409


def test_follower_takes_over_the_command_whose_program_is_missing_on_the_leader(cluster, tmp_path):
    """The other command is not repeated, and the leader's error is listed until a test succeeds."""
    mail = tmp_path / "mail"
    pager = f"{tmp_path}/send-$LEADER_NODE && {cluster.alerts.command}"
    cluster.start(names=TWO_NODES, jobs=on_trouble(pager, f'echo "$LEADER_CLUSTER $LEADER_NODE" >>{mail}'))
    leader, (follower,) = cluster.leader(), cluster.followers()
    (tmp_path / f"send-{follower}").symlink_to("/bin/true")
    run_job(leader, "pay", 1)
    (alert,) = expect_after(cluster, 2, "pay failed")
    assert (alert.sender, mail.read_text()) == (follower.name, f"test {leader}\n")
    for machine in cluster.machines:
        assert f"cannot be delivered by {leader}: on_trouble command 1 exited with 127" in health(machine)
        assert "no alert is waiting" in health(machine)

    (tmp_path / f"send-{leader}").symlink_to("/bin/true")
    leader.output_of("leader config test-alert")
    cluster.wait(seconds=20)
    assert problem_kinds(follower) == ["failed"]


def test_health_and_test_alert_name_the_oldest_undelivered_alert(cluster):
    """The receiver accepts only test alerts, so the test succeeds."""
    cluster.start(
        names=TWO_NODES, jobs=on_trouble('case "$LEADER_TEXT" in *"test alert"*) ;; *) exit 9;; esac')
    )
    leader = cluster.leader()
    run_job(leader, "pay", 1)
    cluster.wait(seconds=90)
    expected = rf"by {leader}: .* exited with 9 \(the oldest undelivered alert is \w+ old"
    for machine in cluster.machines:
        assert re.search(expected, health(machine))
        output = machine.run("leader config test-alert").output
        assert "sent the test alert" in output
        assert re.search(expected, output)


def test_new_alert_does_not_wait_for_the_backoff_of_a_refused_one(cluster):
    """Its message has both, and ends the warning."""
    cluster.start(names=ONE_NODE)
    node = cluster.leader()
    cluster.alerts.refuse(node)
    run_job(node, "first", 1)
    cluster.wait(minutes=5)  # the next retry is more than three minutes away
    assert "alerts cannot be delivered" in health(node)
    cluster.alerts.repair()
    run_job(node, "second", 1)
    cluster.wait(seconds=30)
    assert len(cluster.alerts.expect("first failed", "second failed")) == 1
    assert "cannot be delivered" not in health(node)


def test_short_message_follows_one_that_exceeds_the_receivers_size_limit(cluster):
    """It covers all jobs, and is not repeated."""
    cluster.start(
        names=ONE_NODE, jobs=on_trouble(f"[ ${{#LEADER_TEXT}} -le 2000 ] && {cluster.alerts.command}")
    )
    node, jobs = cluster.leader(), tuple(f"job-{number:02}" for number in range(40))
    for job in jobs:
        run_job(node, job, 1)
    cluster.wait(minutes=3)
    (alert,) = cluster.alerts.take()
    assert (alert.jobs, "40 reported and 0 resolved" in alert.text) == (jobs, True)
    assert "undelivered" not in problem_kinds(node)


def test_undelivered_alert_survives_later_runs_a_power_cut_and_its_nodes_replacement(cluster):
    """Once it is delivered, a restart does not repeat it, even if the file of records is corrupt."""
    cluster.start(names=ONE_NODE)
    old = cluster.leader()
    cluster.alerts.refuse(old)
    for exit_code in (3, *[0] * 15):
        run_job(old, "pay", exit_code)
    cluster.wait(minutes=3)
    old.power_off()
    for server in cluster.servers[1:]:
        server.start()
    old.boot()
    cluster.wait(seconds=30)
    new = cluster.add_machine("web2")
    cluster.wait(seconds=10)
    old.stop_agent()
    shutil.rmtree(old.state)
    cluster.wait(minutes=2)
    cluster.alerts.expect("pay failed on web1 with exit code 3")

    new.stop_agent()
    (new.state / "records-test.log").write_text("garbage\n")
    new.start_agent()
    expect_after(cluster, 1, "is corrupt")
