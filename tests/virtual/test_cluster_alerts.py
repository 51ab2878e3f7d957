"""Alerts about servers, nodes, cron and crontabs, each after its documented delay."""

from dataclasses import replace

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES, document
from tests.virtual.alerting import RARE, expect_after, health, metrics, problem_kinds, run_job


@pytest.mark.stage("everyday", feature="alerts")
def test_server_that_is_down_for_five_minutes_is_alerted_and_resolved(cluster):
    """The other two keep the majority."""
    cluster.start(names=ONE_NODE)
    cluster.servers[2].kill()
    expect_after(cluster, 5, f"Redis server {cluster.servers[2].address[0]}")
    cluster.servers[2].start()
    expect_after(cluster, 1, "was: Redis server")


def test_machine_that_was_shut_down_is_alerted_by_its_node_name(cluster):
    """Its agent has deregistered, so the status no longer lists it."""
    cluster.start(names=TWO_NODES)
    (follower,) = cluster.followers()
    follower.shut_down()
    (alert,) = expect_after(cluster, 5, f"{follower} and its Redis server are down")
    assert "no spare leader; 2 of 3 Redis servers" in alert.text
    assert alert.summary == f"test: {follower} is down; jobs continue on {cluster.leader()}"
    follower.boot()
    (recovery,) = expect_after(cluster, 1, f"was: {follower} and its Redis server are down")
    assert recovery.summary == f"test: resolved: {follower} is back"


def test_pause_of_all_nodes_is_alerted_after_a_minute(cluster):
    """A pause alone is no problem, but nobody leads."""
    cluster.start(names=TWO_NODES)
    for machine in (*cluster.followers(), cluster.leader()):
        machine.output_of("leader pause")
    expect_after(cluster, 1, "nobody leads default")
    cluster.machines[0].output_of("leader resume")
    expect_after(cluster, 1, "was: nobody leads")


def test_three_of_four_nodes_alert_a_lost_majority_with_the_failing_jobs(cluster):
    """The majority is lost before the jobs' own alerts are sent, so those wait for its return."""
    cluster.start(names=["a", "b", "c", "d"])
    cluster.wait(minutes=2)  # the nodes agree on the senders
    jobs = "job1", "job2", "job3", "job4"
    for job in jobs:
        run_job(cluster.leader(), job, 1)
    run_job(cluster.leader(), "healthy")
    cluster.wait(seconds=5)
    for server in cluster.servers:
        server.kill()
    alerts = expect_after(cluster, 1, *(f"{name} reports: no majority" for name in "acd"))
    assert {alert.jobs for alert in alerts} == {jobs}

    for server in cluster.servers:
        server.start()
    cluster.wait(minutes=3)
    *_, recovery = cluster.alerts.expect(
        *(f"was: {name} reports" for name in "acd"), *(f"{job} failed" for job in jobs)
    )
    assert (recovery.summary, len(recovery.text.splitlines())) == ("test: resolved: jobs run again", 3)


@pytest.mark.stage("accident")
def test_leader_without_alert_command_silences_nothing(cluster):
    """The follower sends its alerts, and reports the different settings."""
    cluster.start(names=ONE_NODE)
    silent = cluster.add_machine("silent", replace(cluster.settings, more=""))
    cluster.wait(seconds=10)
    cluster.leader().output_of("leader step-down --to silent")
    run_job(silent, "pay", 1)
    expect_after(cluster, 1, "pay failed on silent")
    expect_after(cluster, 7, "settings differ between (silent) and (web1)")
    silent.configure(cluster.settings)
    silent.reload_agent()
    expect_after(cluster, 1, "was: the [jobs] settings")


def test_stopped_cron_of_a_follower_is_alerted_after_five_minutes(cluster):
    """Until then it is not listed either, since a reboot looks the same."""
    cluster.start(RARE, TWO_NODES)
    (follower,) = cluster.followers()
    assert "leader_job_next_run_timestamp_seconds{" in metrics(follower)
    follower.cron.stop()
    cluster.wait(minutes=4)
    assert problem_kinds(follower) == []
    expect_after(cluster, 1, f"cron is not running on {follower}")
    follower.cron.start()
    expect_after(cluster, 1, "was: cron is not running")


def test_ignored_file_and_differing_crontabs_are_alerted_and_resolved(cluster):
    """Cron ignores a file with a dot in its name."""
    cluster.start(RARE, TWO_NODES)
    web1, web2 = cluster.machines
    web2.write_crontab(RARE.replace("rare", "extra"), "more")
    web2.write_crontab(RARE.replace("rare", "ignored"), "ignored.cron")
    expect_after(cluster, 5, "/etc/cron.d/ignored.cron")
    assert "ignored.cron" in health(web1)
    expect_after(cluster, 3, "crontabs differ between (web1) and (web2) for extra")
    web2.remove_crontab("more")
    web2.remove_crontab("ignored.cron")
    expect_after(cluster, 1, "was: the crontabs differ", "was: on web2, cron ignores a crontab")


def test_removal_of_the_last_guarded_line_is_alerted_once(cluster):
    """It is an event, so no recovery follows."""
    cluster.start(RARE, ONE_NODE)
    cluster.wait(minutes=2)
    cluster.leader().remove_crontab()
    expect_after(cluster, 5, "no node has a guarded crontab line")
    cluster.write_crontab(RARE)
    expect_after(cluster, 1)


def test_hung_cron_on_all_nodes_raises_alerts_about_the_leader_and_the_missed_run(cluster):
    """The leader keeps leading, because no node can replace it."""
    cluster.start("58 1 * * * root leader once daily -- daily\n", TWO_NODES)
    leader = cluster.leader()
    cluster.followers()[0].output_of("leader pause")  # or it could take over before its own fault is known
    for machine in cluster.machines:
        machine.cron.hang()
    cluster.wait_until("01:59:55")
    cluster.alerts.expect(f"{leader} still leads default")
    assert leader.run("leader health").result == 2
    cluster.wait_until("02:01:45")
    (alert,) = cluster.alerts.expect(f"daily was missed while {leader} led (cron on {leader} did not start")
    assert "/etc/cron.d/jobs:1" in alert.text
    leader.cron.resume()  # it makes up for the minutes that it slept through
    expect_after(cluster, 1, "daily has recovered", "was: cron on")


def test_refused_configuration_file_is_alerted_after_ten_minutes_and_never_quoted(cluster):
    """Nobody reloads the agent. The file may hold a password, so only the log has the error."""
    cluster.start(names=ONE_NODE)
    node = cluster.leader()
    node.config.write_text(f"hunter2 = 1\n{node.config.read_text()}")
    (alert,) = expect_after(cluster, 10, "configuration file on web1")
    assert problem_kinds(node) == ["config-refused"]
    result = node.run("leader health")
    assert (result.result, "(leader config check)" in result.output) == (1, True)
    assert 'leader_problems{kind="config-refused"} 1' in metrics(node)
    assert "hunter2" in node.log
    screens = [str(document(node, "status")), *(node.request(path)[1] for path in ("/v1/verdict", "/"))]
    assert "hunter2" not in "".join([alert.text, *screens])

    node.configure(node.settings)
    cluster.wait(minutes=3)
    cluster.alerts.expect("resolved: ")
    assert problem_kinds(node) == []
