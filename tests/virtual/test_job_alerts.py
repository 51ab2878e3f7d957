"""Alerts about jobs: each problem gets one alert and one recovery, after the documented delay."""

import pytest

from tests.virtual.agent_views import ONE_NODE, TWO_NODES
from tests.virtual.alerting import RARE, expect_after, health, metrics, problem_kinds, run_job


@pytest.mark.stage("everyday", feature="alerts")
def test_failing_job_gets_one_alert_and_one_recovery(cluster):
    """Both nodes call it, and it fails three times."""
    cluster.job("pay").exit_code = 3
    cluster.start("* * * * * root leader once pay -- pay\n", TWO_NODES)
    leader = cluster.leader()
    cluster.wait_until("01:58:30")
    (alert,) = cluster.alerts.expect(f"pay failed on {leader} with exit code 3")
    assert (alert.sender, alert.jobs) == (leader.name, ("pay",))
    assert "01:57:00" < alert.time < "01:57:30"
    assert "WARNING - job pay failed" in health(cluster.followers()[0])

    cluster.job("pay").exit_code = 0
    cluster.wait_until("01:59:00")
    expect_after(cluster, 1, "pay has recovered")
    assert leader.run("leader health").result == 0


def test_clearing_a_job_ends_its_problem_in_alerts_health_and_metrics(cluster):
    """All of them show the failure at first."""
    cluster.start(names=ONE_NODE)
    node, labels = cluster.leader(), '{election="default",leader_job="pay"}'
    run_job(node, "pay")
    run_job(node, "pay", 3)
    expect_after(cluster, 1, ": leader jobs pay")
    assert problem_kinds(node) == ["failed"]
    assert "WARNING - job pay failed on web1 with exit code 3" in health(node)
    assert 'leader_problems{kind="failed"} 1' in metrics(node)
    for name in ("last_success_timestamp_seconds", "last_duration_seconds", "skipped_runs_total"):
        assert f"leader_job_{name}{labels}" in metrics(node)

    node.output_of("leader job clear pay")
    expect_after(cluster, 1, "pay was cleared")
    assert f"leader_job_in_trouble{labels} 0" in metrics(node)
    assert "pay" not in health(node)


def test_alert_points_to_job_logs_only_if_output_is_stored(cluster):
    """A silent command leaves nothing to show."""
    cluster.start(names=ONE_NODE, jobs="keep_output = true")
    cluster.job("noisy").output = "no such table\n"
    for job in ("noisy", "silent"):
        run_job(cluster.leader(), job, 3)
    expect_after(cluster, 1, ": leader job logs noisy", ": leader jobs silent")


def test_failures_within_a_minute_share_one_notification(cluster):
    """The text has one line per job, and the summary stays short."""
    jobs = [f"job-{number:03}" for number in range(100)]
    for job in jobs:
        cluster.job(job).exit_code = 1
    cluster.start("".join(f"56 1 * * * root leader once {job} -- {job}\n" for job in jobs), ONE_NODE)
    cluster.wait_until("01:56:00")
    (alert,) = expect_after(cluster, 1, *jobs)
    assert [line.split()[0] for line in alert.text.splitlines()] == list(alert.jobs) == jobs
    assert alert.summary.endswith(": job-000 and 99 others failed")


def test_run_that_only_a_follower_calls_is_alerted_as_missed(cluster):
    """A follower's call of a job that has a crontab line, and is not due, is taken for a manual one."""
    cluster.start(RARE, TWO_NODES)
    (follower,) = cluster.followers()
    for job in ("report", "rare"):
        assert follower.run(f"leader once {job} --wait 0s -- {job}").result == 75
    cluster.wait(minutes=3)
    cluster.alerts.expect(f"report was missed while {cluster.leader()} led")


def test_run_that_exceeds_its_time_limit_is_alerted_although_a_later_run_has_succeeded(cluster):
    """The later run began and ended while the first one hung."""
    cluster.start(names=ONE_NODE)
    node = cluster.leader()
    cluster.job("hang").duration_s = 3600
    guard = node.begin("leader once slow --max-run 30s -- hang")
    cluster.wait(seconds=5)
    node.output_of("leader once slow --gap 1ms -- true")
    assert cluster.wait_for_process(guard).result == 75
    expect_after(cluster, 1, "slow exceeded its 30s limit")
    run_job(node, "slow")
    expect_after(cluster, 1, "slow has recovered")


def test_run_that_makes_three_others_skip_is_alerted_as_stuck(cluster):
    """It has taken more than twice as long as the earlier success."""
    cluster.start("* * * * * root leader once sync --overlap skip -- sync\n", ONE_NODE)
    cluster.wait_until("01:56:30")
    cluster.job("sync").duration_s = 330
    cluster.wait_until("02:00:00")
    cluster.job("sync").duration_s = 1
    expect_after(cluster, 1, "sync is stuck")
    cluster.wait_until("02:04:30")
    cluster.alerts.expect("sync is no longer stuck")
    assert cluster.job("sync").minutes == ["01:56", "01:57", "02:03", "02:04"]


def test_next_leader_alerts_an_interrupted_run_and_an_unsent_failure(cluster):
    """The old leader crashes during one job, just after another has failed."""
    cluster.start(names=TWO_NODES)
    old = cluster.leader()
    cluster.job("long").duration_s = 3600
    guard = old.begin("leader once long -- long")
    run_job(old, "report", 1)
    cluster.wait(seconds=2)
    old.agent.kill()
    guard.kill_tree()
    expect_after(cluster, 1, "long was interrupted", f"report failed on {old}")
    assert cluster.leader().output_of("leader jobs long").count("interrupted") == 1
    cluster.job("long").duration_s = 1
    run_job(cluster.leader(), "long")
    run_job(cluster.leader(), "report")
    expect_after(cluster, 1, "long has recovered", "report has recovered")


def test_retried_job_is_alerted_only_after_its_last_attempt(cluster):
    """A success at the third attempt sends nothing, and neither does a run that an operator stops."""
    cluster.job("flaky").exit_code = cluster.job("broken").exit_code = 3
    cluster.job("long").duration_s = 3600
    lines = "".join(f"56 1 * * * root LEADER_JOB={job} {job}\n" for job in ("flaky", "broken", "long"))
    cluster.start(f"SHELL=/usr/bin/leader-once\nLEADER_RETRIES=2\nLEADER_RETRY_DELAY=1m\n{lines}", TWO_NODES)
    cluster.wait_until("01:56:30")
    cluster.followers()[0].output_of("leader job stop long")
    cluster.wait_for(lambda: len(cluster.job("flaky").starts) == 2, within_s=120)
    cluster.job("flaky").exit_code = 0
    cluster.wait_for(lambda: len(cluster.job("broken").starts) == 3, within_s=240)
    expect_after(cluster, 1, f"broken failed on {cluster.leader()} with exit code 3")
    assert [len(cluster.job(job).starts) for job in ("flaky", "broken", "long")] == [3, 3, 1]


def test_alert_says_that_a_job_did_not_start_if_its_start_cannot_be_saved(cluster):
    """A directory takes the place of the file of starts. An interrupted job might have done its work."""
    cluster.start("57 1 * * * root leader once pay --catch-up 1h -- pay\n", ONE_NODE)
    node = cluster.leader()
    (starts,) = node.state.glob("starts-*.json")
    starts.unlink()
    starts.mkdir()
    cluster.wait_until("02:00:00")
    assert any("pay was not started on web1 because" in alert.text for alert in cluster.alerts.take())
    assert "unsaved-start" in node.output_of("leader jobs pay")
    assert not cluster.job("pay").starts


def test_alert_of_a_line_that_only_ran_by_hand_ends_when_the_line_is_removed(cluster):
    """A job that never had a line keeps its alert."""
    cluster.job("pay").exit_code = 3
    cluster.start(f"{RARE}0 12 * * * root leader once pay -- pay\n", ONE_NODE)
    node = cluster.leader()
    assert node.run("leader job run pay").result == 3
    assert node.run("leader once script --manual -- pay").result == 3
    expect_after(cluster, 1, "pay failed on web1 with exit code 3 (manual run)", "script failed")
    cluster.write_crontab(RARE)
    expect_after(cluster, 1, "pay is no longer scheduled")
    assert "pay failed" not in health(node)
    assert "removed" in node.output_of("leader jobs")
