"""`leader mute` holds alerts back, and loses none."""

import pytest

from leader.model.mutes import MAX_MUTE_MS, MAX_MUTED_JOBS
from tests.virtual.agent_views import ONE_NODE, TWO_NODES, document
from tests.virtual.alerting import expect_after, health, run_job


def muted_jobs(machine) -> list[str]:
    """Return the jobs of the mutes that an agent knows. A mute of all alerts has the empty name."""
    return [mute["job"] for mute in document(machine, "annotations")["mutes"]]


@pytest.mark.stage("everyday", feature="alerts")
def test_mute_survives_a_power_cut_and_holds_alerts_until_it_is_ended(cluster):
    """The Redis servers lose their data."""
    cluster.start(names=ONE_NODE)
    node = cluster.leader()
    assert node.output_of("leader mute --for 2h --reason 'patch day'").startswith(
        "all alerts are muted for 2h"
    )
    node.power_off()
    for server in cluster.servers[1:]:
        server.start()
    node.boot()
    cluster.wait_for(node.leads)
    for job in ("pay", "sync"):
        run_job(node, job, 3)
    expect_after(cluster, 1)
    run_job(node, "sync")
    run_job(node, "pay", 4)
    expect_after(cluster, 1)
    assert node.run("leader health").result == 1
    assert "patch day" in node.output_of("leader status")

    assert node.output_of("leader mute --off") == "all mutes have ended\n"
    cluster.wait(seconds=30)
    cluster.alerts.expect("pay failed on web1 with exit code 4", "1 alert ended while muted (sync)")
    assert "muted" not in health(node)


def test_failure_of_a_job_that_a_deploy_renamed_under_a_mute_is_sent_in_full(cluster):
    """The job has no name of its own, so a new argument renames it. It is due again only in a month."""
    crontab = "SHELL=/usr/bin/leader-once\n57 1 14 * * root billing\n"
    cluster.job("billing").exit_code = 5
    cluster.start(crontab, ONE_NODE)
    cluster.leader().output_of("leader mute --for 1h")
    cluster.wait_until("01:58")
    cluster.write_crontab(crontab.replace("billing", "billing --verbose"))
    cluster.wait(minutes=3)
    cluster.leader().output_of("leader mute --off")
    cluster.wait(minutes=1)
    (alert,) = cluster.alerts.expect("failed on web1 with exit code 5")
    assert alert.summary.endswith("failed, and is no longer scheduled")


def test_mute_of_one_job_holds_only_its_alert_until_it_expires(cluster):
    """It is set on the follower, and the leader obeys it."""
    cluster.start(names=TWO_NODES)
    for job in ("pay", "sync"):
        run_job(cluster.leader(), job, 3)
    cluster.followers()[0].output_of("leader mute pay --for 5m")
    expect_after(cluster, 1, "sync failed")
    expect_after(cluster, 2, "pay failed")


def test_concurrent_mutes_are_all_kept_up_to_the_limit(cluster):
    """Two nodes get them at the same instant. A mute of all alerts does not count."""
    cluster.start(names=TWO_NODES)
    leader, jobs = cluster.leader(), [f"job-{number:02}" for number in range(MAX_MUTED_JOBS)]
    for job in ("pay", *jobs):
        run_job(leader, job)
    cluster.wait(seconds=5)
    commands = [cluster.machines[n % 2].begin(f"leader mute {job} --for 1h") for n, job in enumerate(jobs)]
    assert {cluster.wait_for_process(command).result for command in commands} == {0}
    cluster.wait_for(lambda: all(muted_jobs(machine) == jobs for machine in cluster.machines))
    refused = leader.run("leader mute pay --for 1h")
    assert (refused.result, "at most 50 jobs" in refused.output) == (1, True)

    leader.output_of("leader mute --for 1h")
    assert "; all alerts are muted" in leader.output_of("leader mute job-00 --off")
    assert muted_jobs(leader) == ["", *jobs[1:]]
    leader.output_of("leader mute --off")
    cluster.wait_for(lambda: not any(map(muted_jobs, cluster.machines)))


def test_bad_input_or_a_lost_majority_mutes_nothing(cluster):
    """Each refusal of the command is one line."""
    cluster.start(names=ONE_NODE)
    node = cluster.leader()
    run_job(node, "pay")
    for arguments, text in (
        ("pya --for 1h", "did you mean pay"),
        ("'' --for 1h", "cannot be a name"),
        ("2h", "say how long"),
        ("--for 8d", "at most 7d"),
        ("--for 1h --off", "--off"),
    ):
        refused = node.run(f"leader mute {arguments}")
        assert (refused.result, text in refused.output, refused.output.count("\n")) == (2, True, 1), arguments
    for body in ({}, {"for_ms": MAX_MUTE_MS + 1}, {"for_ms": 1, "job": ""}, {"for_ms": 1, "reason": "a\nb"}):
        assert node.request("/v1/mute", body)[0] == 400, body
    assert node.request("/v1/mute")[0] == 405

    for server in cluster.servers[1:]:
        server.kill()
    cluster.wait(seconds=15)
    refused = node.run("leader mute --for 1h")
    assert (refused.result, "nothing was done" in refused.output) == (1, True)
    assert muted_jobs(node) == []
